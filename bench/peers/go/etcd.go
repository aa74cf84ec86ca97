package main

import (
	"context"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	etcd "go.etcd.io/etcd/client/v3"
)

const keys = 10_000 // as compare.py gives to raft_ctl

// loadEtcd puts to random keys through etcd's own client, over one connection.
func loadEtcd(endpoint string) {
	client, err := etcd.New(etcd.Config{Endpoints: []string{endpoint}, DialTimeout: 10 * time.Second})
	check(err)
	value := strings.Repeat("x", *valueBytes)
	measure(func() error {
		_, err := client.Put(context.Background(), "bench/"+strconv.Itoa(rand.IntN(keys)), value)
		return err
	})
}
