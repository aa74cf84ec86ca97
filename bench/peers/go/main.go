// The Go side of compare.py: clients for etcd, and a node of hashicorp/raft with its clients. Prints JSON.
package main

import (
	"encoding/json"
	"flag"
	"log"
	"os"
	"sync/atomic"
	"time"
)

var (
	clients    = flag.Int("clients", 1, "clients, each with one write in flight")
	valueBytes = flag.Int("bytes", 256, "size of a value")
	seconds    = flag.Float64("seconds", 3, "duration of the measurement, after a second of warm-up")
)

// measure calls write in a loop for each client, and prints the rate. A failed write ends the program.
func measure(write func() error) {
	var written atomic.Int64
	for range *clients {
		go func() {
			for {
				if err := write(); err != nil {
					log.Fatal(err)
				}
				written.Add(1)
			}
		}()
	}
	time.Sleep(time.Second)
	before, began := written.Load(), time.Now()
	time.Sleep(time.Duration(*seconds * float64(time.Second)))
	rate := float64(written.Load()-before) / time.Since(began).Seconds()
	check(json.NewEncoder(os.Stdout).Encode(map[string]float64{"rate": rate}))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	flag.Parse()
	switch {
	case flag.Arg(0) == "etcd" && flag.NArg() == 2:
		loadEtcd(flag.Arg(1))
	case flag.Arg(0) == "raft" && flag.NArg() > 3:
		runRaftNode(flag.Arg(1), flag.Arg(2), flag.Args()[3:])
	default:
		log.Fatal("usage: peers [FLAGS] etcd ENDPOINT | raft DIRECTORY ADDRESS MEMBER...")
	}
}
