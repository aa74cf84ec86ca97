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
	Kind     string // get, put, cas, backup or restore
	Key      string
	Value    string // written, or read
	Expected string // of a cas
	Swapped  bool
	Begin    int64
	End      *int64 // null: the outcome is unknown
}

// A backup reads the key at one instant of its call, and a restore returns to that value. So a restore loses the writes
// after the backup, and no others.
type register struct{ value, backedUp string }

func step(before, input, _ any) (bool, any) {
	state, op := before.(register), input.(operation)
	switch op.Kind {
	case "get":
		return state.value == op.Value, state
	case "put":
		return true, register{op.Value, state.backedUp}
	case "backup":
		return true, register{state.value, state.value}
	case "restore":
		return true, register{value: state.backedUp}
	}
	matches := state.value == op.Expected
	if matches {
		state.value = op.Value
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
	model := porcupine.Model{Init: func() any { return register{} }, Step: step}
	for key, history := range byKey {
		if verdict := porcupine.CheckOperationsTimeout(model, history, 5*time.Minute); verdict != porcupine.Ok {
			fmt.Printf("key %s: %s\n", key, verdict)
			os.Exit(1)
		}
	}
	fmt.Println("linearizable")
}
