// Persistent values with skewed and changing sizes. Each generation replaces all znodes under new names, and then grows their values in
// rounds. Some values stop growing in each round, which leaves a few live allocations in every size class of the server's heap.

package main

import (
	"bytes"
	"fmt"
	"math/rand"
	"sync/atomic"
	"time"

	"github.com/go-zookeeper/zk"
)

const (
	valuesPath          = fleetRoot + "/values"
	roundsPerGeneration = 9
	stopGrowingShare    = 0.15
	valueBytesMax       = 64 << 10
	batchBytes          = 32 << 10
	batchPause          = 50 * time.Millisecond
)

type storedValue struct {
	path    string
	version int32
	data    []byte
}

type valueWriter struct {
	random  *rand.Rand
	noise   []byte        // all values are slices of these bytes
	values  []storedValue // the acknowledged state
	growing []int         // the indexes of the values that this round writes
	next    int           // the position in `growing`
	rounds  atomic.Int64
	// Each batch increments the version of the parent znode, which reveals whether a batch without a response was applied.
	batches  int32
	pending  []storedValue // new values for the indexes from `next`
	isResent bool
}

func newValueWriter(count int, random *rand.Rand) *valueWriter {
	w := &valueWriter{random: random, noise: make([]byte, 256*valueBytesMax), values: make([]storedValue, count), growing: random.Perm(count)}
	random.Read(w.noise)
	return w
}

func (w *valueWriter) step(c *client) error {
	c.sleep(batchPause)
	return w.writeBatch(c.Conn)
}

func (w *valueWriter) data(size int) []byte {
	return w.noise[w.random.Intn(len(w.noise)-valueBytesMax):][:min(size, valueBytesMax)]
}

func (w *valueWriter) nextValue(index int) storedValue {
	round := w.rounds.Load()
	if old := w.values[index]; round%roundsPerGeneration != 0 {
		return storedValue{old.path, old.version + 1, w.data(len(old.data) * 5 / 4)}
	}
	size := 900 + w.random.Intn(100)
	switch percentile := w.random.Intn(100); {
	case percentile < 10:
		size = w.random.Intn(size)
	case percentile == 99:
		size *= 2 + w.random.Intn(20)
	}
	return storedValue{fmt.Sprintf("%s/%d-%d", valuesPath, round, index), 0, w.data(size)}
}

func (w *valueWriter) planBatch() {
	size := 0
	for position := w.next; position < len(w.growing) && size < batchBytes; position++ {
		value := w.nextValue(w.growing[position])
		w.pending = append(w.pending, value)
		size += len(value.data)
	}
	w.isResent = false
}

// requests makes every write conditional on the acknowledged version, so that a lost write fails the batch.
func (w *valueWriter) requests() []any {
	requests := []any{&zk.SetDataRequest{Path: valuesPath, Version: w.batches}}
	for offset, value := range w.pending {
		old := w.values[w.growing[w.next+offset]]
		if old.path == value.path {
			requests = append(requests, &zk.SetDataRequest{Path: value.path, Data: value.data, Version: old.version})
			continue
		}
		if old.path != "" {
			requests = append(requests, &zk.DeleteRequest{Path: old.path, Version: old.version})
		}
		requests = append(requests, &zk.CreateRequest{Path: value.path, Data: value.data, Acl: openACL})
	}
	return requests
}

func (w *valueWriter) writeBatch(conn *zk.Conn) error {
	if w.pending == nil {
		w.planBatch()
	}
	_, err := conn.Multi(w.requests()...)
	if err == zk.ErrBadVersion && w.isResent {
		_, err = conn.Multi(&zk.CheckVersionRequest{Path: valuesPath, Version: w.batches + 1})
	}
	if err == zk.ErrBadVersion || err == zk.ErrNoNode {
		fatal("an acknowledged write is lost or repeated: batch %d of %s failed with %v", w.batches, valuesPath, err)
	}
	if err != nil {
		w.isResent = true
		return err
	}
	for _, value := range w.pending {
		w.values[w.growing[w.next]] = value
		w.next++
	}
	w.pending = nil
	w.batches++
	if w.next == len(w.growing) {
		w.startRound()
	}
	return nil
}

func (w *valueWriter) startRound() {
	w.next = 0
	if w.rounds.Add(1)%roundsPerGeneration == 0 {
		w.growing = w.random.Perm(len(w.values))
		return
	}
	var growing []int
	for _, index := range w.growing {
		if w.random.Float64() >= stopGrowingShare {
			growing = append(growing, index)
		}
	}
	w.growing = growing
}

func (w *valueWriter) audit(conn *zk.Conn) {
	untilAnswered("complete the last batch", func() error { return w.writeBatch(conn) })
	for _, value := range w.values {
		untilAnswered("read "+value.path, func() error {
			data, stat, err := conn.Get(value.path)
			if err == zk.ErrNoNode || err == nil && (stat.Version != value.version || !bytes.Equal(data, value.data)) {
				fatal("an acknowledged write is lost: %s lacks version %d of %s, and has %+v", conn.Server(), value.version, value.path, stat)
			}
			return err
		})
	}
}
