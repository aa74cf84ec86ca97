package main

import (
	"net"
	"time"
)

// relay forwards the connections at one address to another, and delays their bytes by oneWay in each direction.
func relay(from, to string, oneWay time.Duration) {
	listener, err := net.Listen("tcp", from)
	check(err)
	for {
		near, err := listener.Accept()
		check(err)
		far, err := net.Dial("tcp", to)
		if err != nil {
			near.Close() // that node has not started yet
			continue
		}
		go copyLate(near, far, oneWay)
		go copyLate(far, near, oneWay)
	}
}

func copyLate(from, to net.Conn, delay time.Duration) {
	type piece struct {
		bytes []byte
		due   time.Time
	}
	pieces := make(chan piece, 4096)
	go func() {
		defer to.Close()
		for each := range pieces {
			time.Sleep(time.Until(each.due))
			to.Write(each.bytes) // the other direction notices a failure
		}
	}()
	defer close(pieces)
	for buffer := make([]byte, 256<<10); ; {
		count, err := from.Read(buffer)
		if err != nil {
			return
		}
		pieces <- piece{append([]byte(nil), buffer[:count]...), time.Now().Add(delay)}
	}
}
