package main

import (
	"errors"
	"io"
	"math"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
	boltdb "github.com/hashicorp/raft-boltdb/v2"
)

// noState is a state machine that does nothing, like that of lockstep_bench_raft.
type noState struct{}

func (noState) Apply(*raft.Log) any                 { return nil }
func (noState) Snapshot() (raft.FSMSnapshot, error) { return nil, errors.ErrUnsupported }
func (noState) Restore(io.ReadCloser) error         { return errors.ErrUnsupported }

// runRaftNode runs one member with a synced BoltDB log. The one that becomes leader measures, and then exits.
func runRaftNode(directory, address string, members []string) {
	check(os.MkdirAll(directory, 0o700))
	store, err := boltdb.NewBoltStore(filepath.Join(directory, "raft.db"))
	check(err)
	cached, err := raft.NewLogCache(4096, store)
	check(err)
	transport, err := raft.NewTCPTransport(address, nil, 3, 10*time.Second, io.Discard)
	check(err)

	config := raft.DefaultConfig()
	config.LocalID = raft.ServerID(address)
	config.LogLevel = "error"
	config.SnapshotThreshold = math.MaxUint64
	config.BatchApplyCh = true // with the next line, lets one sync cover all clients
	config.MaxAppendEntries = 1024
	node, err := raft.NewRaft(config, noState{}, cached, store, raft.NewDiscardSnapshotStore(), transport)
	check(err)

	var group raft.Configuration
	for _, each := range members {
		group.Servers = append(group.Servers, raft.Server{ID: raft.ServerID(each), Address: raft.ServerAddress(each)})
	}
	if err := node.BootstrapCluster(group).Error(); !errors.Is(err, raft.ErrCantBootstrap) {
		check(err)
	}
	for leads := range node.LeaderCh() {
		if leads {
			break
		}
	}
	value := make([]byte, *valueBytes)
	measure(func(int) error { return node.Apply(value, 0).Error() })
}
