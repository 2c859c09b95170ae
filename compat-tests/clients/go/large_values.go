// Steps that read and write large values together, each on a new direct connection, whose socket buffers are still small.
// The client pipelines the requests of concurrent goroutines, so their order is not fixed.

package main

import (
	"bytes"
	"errors"
	"fmt"
	"sync"

	"github.com/go-zookeeper/zk"
)

const (
	megabyte           = 1_000_000
	burstEvents        = 6000
	createsPerMulti    = 1000
	writesDuringEvents = 6
)

// largeZnode remembers which value each version has.
type largeZnode struct {
	path   string
	size   int
	mutex  sync.Mutex
	values map[int32][]byte
}

// value differs for each seed. The period is a prime number, so that a misplaced block changes the data.
func (z *largeZnode) value(seed int) []byte {
	period := make([]byte, 251)
	for index := range period {
		period[index] = byte((seed + index) % len(period))
	}
	return bytes.Repeat(period, z.size/len(period)+1)[:z.size]
}

func newLargeZnode(c *client, name string, size int) *largeZnode {
	z := &largeZnode{path: root + "/" + name, size: size}
	z.values = map[int32][]byte{0: z.value(0)}
	_, err := c.Create(z.path, z.values[0], 0, anyone)
	must("create", err)
	return z
}

func (z *largeZnode) write(c *client, seed int) error {
	data := z.value(seed)
	stat, err := c.Set(z.path, data, -1)
	if err == nil {
		z.mutex.Lock()
		defer z.mutex.Unlock()
		z.values[stat.Version] = data
	}
	return err
}

func (z *largeZnode) checkValue(data []byte, stat *zk.Stat) {
	check(fmt.Sprintf("the data of version %d is intact", stat.Version), bytes.Equal(data, z.values[stat.Version]), true)
}

func (z *largeZnode) checkVersion(c *client, version int) {
	data, stat, err := c.Get(z.path)
	must("get", err)
	check("version", int(stat.Version), version)
	check("different versions", len(z.values), version+1)
	z.checkValue(data, stat)
}

// concurrently starts the calls, and returns a function that waits for them and fails the step if one has failed.
func concurrently(what string, count int, call func(index int) error) func() {
	results := make([]error, count)
	var group sync.WaitGroup
	for index := range results {
		group.Add(1)
		go func(index int) {
			defer group.Done()
			results[index] = call(index)
		}(index)
	}
	return func() {
		group.Wait()
		must(what, errors.Join(results...))
	}
}

func readThenWrite(name string, reads, writes, size, earlierRounds int) func(*bench) {
	return func(b *bench) {
		z := newLargeZnode(b.client(""), name, size)
		c := b.client("")
		for version := 1; version <= earlierRounds; version++ {
			must("an earlier write", z.write(c, version))
			z.checkVersion(c, version)
		}
		data := make([][]byte, reads)
		stats := make([]*zk.Stat, reads)
		awaitReads := concurrently("read", reads, func(index int) (err error) {
			data[index], stats[index], err = c.Get(z.path)
			return err
		})
		awaitWrites := concurrently("write", writes, func(index int) error { return z.write(c, earlierRounds+1+index) })
		awaitReads()
		awaitWrites()
		for index := range data {
			z.checkValue(data[index], stats[index])
		}
		z.checkVersion(c, earlierRounds+writes)
		must("delete", c.Delete(z.path, -1))
	}
}

// largeValuesAndEvents ends a session, which deletes all watched znodes at once.
func largeValuesAndEvents(b *bench) {
	owner := b.client("")
	z := newLargeZnode(owner, "burst", megabyte)
	// ZooKeeper hashes a parent's data for each change of a child, so the large value has no children.
	parent := owner.create(z.path+"-parent", "", 0)
	child := func(index int) string { return fmt.Sprintf("%s/%080d", parent, index) }
	for first := 0; first < burstEvents; first += createsPerMulti {
		var creates []any
		for index := first; index < first+createsPerMulti; index++ {
			creates = append(creates, &zk.CreateRequest{Path: child(index), Acl: anyone, Flags: zk.FlagEphemeral})
		}
		_, err := owner.Multi(creates...)
		must("multi", err)
	}
	// On a busy machine, the preparation alone takes many seconds.
	fmt.Println("next part")
	c := b.client("")
	watches := make([]<-chan zk.Event, burstEvents)
	awaitWatches := concurrently("watch", burstEvents, func(index int) (err error) {
		_, _, watches[index], err = c.GetW(child(index))
		return err
	})
	awaitWatches()
	awaitWrites := concurrently("write", writesDuringEvents, func(index int) error { return z.write(c, 1+index) })
	owner.Close()
	for index, events := range watches {
		expectEvent("after the session's end", events, zk.EventNodeDeleted, child(index))
	}
	awaitWrites()
	z.checkVersion(c, writesDuringEvents)
	must("delete", c.Delete(z.path, -1))
}
