package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	etcd "go.etcd.io/etcd/client/v3"
)

var (
	connections = flag.Int("connections", 1, "connections to etcd that the clients share")
	keys        = flag.Int("keys", 10_000, "keys to choose from at random")
	reads       = flag.Int("reads", 0, "percentage of linearizable gets; the rest are puts")
)

// dial encrypts if the environment names a certificate, as lockstep's programs do.
func dial(endpoint string) *etcd.Client {
	config := etcd.Config{Endpoints: []string{endpoint}, DialTimeout: time.Minute}
	files := transport.TLSInfo{
		CertFile:      os.Getenv("LOCKSTEP_TLS_CERT"),
		KeyFile:       os.Getenv("LOCKSTEP_TLS_KEY"),
		TrustedCAFile: os.Getenv("LOCKSTEP_TLS_CA"),
	}
	if !files.Empty() {
		var err error
		config.TLS, err = files.ClientConfig()
		check(err)
	}
	client, err := etcd.New(config)
	check(err)
	return client
}

func findLeader(endpoints []string) string {
	limited, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	client := dial(endpoints[0])
	defer client.Close()
	for ; limited.Err() == nil; time.Sleep(50 * time.Millisecond) {
		for _, each := range endpoints {
			if status, err := client.Status(limited, each); err == nil && status.Leader == status.Header.MemberId {
				return each
			}
		}
	}
	log.Fatal("etcd has elected no leader")
	return ""
}

// loadEtcd calls the leader through etcd's own client.
func loadEtcd(endpoints []string) {
	leader, value := findLeader(endpoints), strings.Repeat("x", *valueBytes)
	pool := make([]*etcd.Client, *connections)
	call := func(client, key int, isRead bool) (err error) {
		through, name := pool[client%len(pool)], "bench/"+strconv.Itoa(key)
		if isRead {
			_, err = through.Get(context.Background(), name)
		} else {
			_, err = through.Put(context.Background(), name, value)
		}
		return err
	}
	for i := range pool {
		pool[i] = dial(leader)
		check(call(i, 0, true)) // connects before the measurement
	}
	if *reads != 0 {
		var filling sync.WaitGroup
		for client := range *clients {
			filling.Go(func() {
				for key := client; key < *keys; key += *clients {
					check(call(client, key, false))
				}
			})
		}
		filling.Wait()
	}
	measure(func(client int) error { return call(client, rand.IntN(*keys), rand.IntN(100) < *reads) })
}

// watchEtcd has each client watch a key that no load writes, until the program is ended.
func watchEtcd(endpoints []string) {
	const watchesAConnection = 10
	leader := findLeader(endpoints)
	var client *etcd.Client
	var events etcd.WatchChan
	for i := range *clients {
		if i%watchesAConnection == 0 {
			client = dial(leader)
		}
		events = client.Watch(context.Background(), "quiet/"+strconv.Itoa(i), etcd.WithCreatedNotify())
		created := <-events
		check(created.Err())
	}
	fmt.Println("watching")
	log.Fatal("a watch has ended: ", <-events)
}
