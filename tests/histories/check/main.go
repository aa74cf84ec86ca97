// Reads a history of a key-value store as JSON lines, and asks Porcupine whether it is linearizable.
package main

import (
	"encoding/json"
	"fmt"
	"io"
	"log"
	"math"
	"os"
	"time"

	"github.com/anishathalye/porcupine"
)

// An empty value stands for an absent key.
type operation struct {
	Kind     string // get, put or cas
	Key      string
	Value    string // written, or read
	Expected string // of a cas
	Swapped  bool
	Begin    int64
	End      *int64 // null: the outcome is unknown
}

func step(state, input, _ any) (bool, any) {
	op := input.(operation)
	switch op.Kind {
	case "get":
		return state == op.Value, state
	case "put":
		return true, op.Value
	}
	matches := state == op.Expected
	if matches {
		state = op.Value
	}
	return op.End == nil || op.Swapped == matches, state
}

func main() {
	byKey := map[string][]porcupine.Operation{}
	for lines := json.NewDecoder(os.Stdin); ; {
		var op operation
		if err := lines.Decode(&op); err == io.EOF {
			break
		} else if err != nil {
			log.Fatal(err)
		}
		end := int64(math.MaxInt64) // it may take effect at any later time, or after all others
		if op.End != nil {
			end = *op.End
		}
		byKey[op.Key] = append(byKey[op.Key], porcupine.Operation{Input: op, Call: op.Begin, Return: end})
	}
	model := porcupine.Model{Init: func() any { return "" }, Step: step}
	for key, history := range byKey {
		if verdict := porcupine.CheckOperationsTimeout(model, history, 5*time.Minute); verdict != porcupine.Ok {
			fmt.Printf("key %s: %s\n", key, verdict)
			os.Exit(1)
		}
	}
	fmt.Println("linearizable")
}
