// The Go side of compare.py: clients for etcd, a node of hashicorp/raft with its clients, and a slow network.
package main

import (
	"encoding/json"
	"flag"
	"log"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"
)

var (
	clients    = flag.Int("clients", 1, "clients, each with one write in flight")
	valueBytes = flag.Int("bytes", 256, "size of a value")
	seconds    = flag.Float64("seconds", 3, "duration of the measurement, after a second of warm-up")
	rate       = flag.Float64("rate", 0, "writes a second, on a schedule; 0: as fast as the clients are answered")
	oneWay     = flag.Duration("delay", 15*time.Millisecond, "of a relay, in each direction")
)

// schedule yields the planned time of each write when it has come. time.Sleep would be up to a millisecond late.
func schedule() <-chan time.Time {
	due := make(chan time.Time, 1<<20)
	go func() {
		for began, number := time.Now(), 0.0; ; number++ {
			planned := began.Add(time.Duration(number / *rate * float64(time.Second)))
			for time.Until(planned) > 0 {
				left := syscall.NsecToTimespec(int64(time.Until(planned)))
				syscall.Nanosleep(&left, nil)
			}
			due <- planned
		}
	}()
	return due
}

// measure calls request in a loop for each client, and prints the rate and the latencies in microseconds as JSON. A
// failed request ends the program.
func measure(request func(client int) error) {
	begin := time.Now
	if *rate != 0 {
		due := schedule()
		begin = func() time.Time { return <-due }
	}
	var lock sync.Mutex
	var latencies []time.Duration
	for client := range *clients {
		go func() {
			for {
				began := begin()
				check(request(client))
				lock.Lock()
				latencies = append(latencies, time.Since(began))
				lock.Unlock()
			}
		}()
	}
	time.Sleep(time.Second)
	lock.Lock()
	latencies = latencies[:0]
	began := time.Now()
	lock.Unlock()
	time.Sleep(time.Duration(*seconds * float64(time.Second)))
	lock.Lock()
	defer lock.Unlock()
	result := map[string]float64{"rate": float64(len(latencies)) / time.Since(began).Seconds()}
	slices.Sort(latencies)
	for name, share := range map[string]float64{"p50": 0.5, "p99": 0.99, "p999": 0.999} {
		result[name] = latencies[int(share*float64(len(latencies)))].Seconds() * 1e6
	}
	check(json.NewEncoder(os.Stdout).Encode(result))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	flag.Parse()
	switch {
	case flag.Arg(0) == "etcd" && flag.NArg() > 1:
		loadEtcd(flag.Args()[1:])
	case flag.Arg(0) == "etcd-watch" && flag.NArg() > 1:
		watchEtcd(flag.Args()[1:])
	case flag.Arg(0) == "raft" && flag.NArg() > 3:
		runRaftNode(flag.Arg(1), flag.Arg(2), flag.Args()[3:])
	case flag.Arg(0) == "relay" && flag.NArg() == 3:
		relay(flag.Arg(1), flag.Arg(2), *oneWay)
	default:
		log.Fatal("usage: peers [FLAGS] etcd|etcd-watch ENDPOINT... | raft DIRECTORY ADDRESS MEMBER... | relay FROM TO")
	}
}
