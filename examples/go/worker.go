// Package worker is the application: every worker follows a shared configuration, and one elected worker is active.
package worker

import (
	"context"
	"errors"
	"fmt"
	"math/rand"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-zookeeper/zk"
)

type Worker struct {
	conn           *zk.Conn
	cancel         context.CancelFunc
	prefix         string
	config         atomic.Value
	electedSession atomic.Int64
}

func Start(connect string) (*Worker, error) {
	conn, _, err := zk.Connect(strings.Split(connect, ","), 30*time.Second)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	w := &Worker{conn: conn, cancel: cancel, prefix: fmt.Sprintf("%016x-", rand.Uint64())}
	w.config.Store("")
	go follow(ctx, w.readConfig)
	go follow(ctx, w.campaign)
	return w, nil
}

func (w *Worker) Config() string {
	return w.config.Load().(string)
}

// IsActive is false while the worker is disconnected, because its session can expire without its knowledge.
func (w *Worker) IsActive() bool {
	elected := w.electedSession.Load()
	return elected != 0 && w.conn.State() == zk.StateHasSession && elected == w.conn.SessionID()
}

func (w *Worker) Close() {
	w.cancel()
	w.conn.Close()
}

// follow repeats read after an error, and whenever its watch fires. Session expiry fires every watch.
func follow(ctx context.Context, read func() (<-chan zk.Event, error)) {
	for ctx.Err() == nil {
		if changed, err := read(); err != nil {
			time.Sleep(100 * time.Millisecond)
		} else {
			<-changed
		}
	}
}

func (w *Worker) readConfig() (<-chan zk.Event, error) {
	data, _, changed, err := w.conn.GetW("/config")
	if err == nil {
		w.config.Store(string(data))
	}
	return changed, err
}

// campaign elects the candidate with the lowest sequence number.
func (w *Worker) campaign() (<-chan zk.Event, error) {
	acl := zk.WorldACL(zk.PermAll)
	if _, err := w.conn.Create("/election", nil, 0, acl); err != nil && !errors.Is(err, zk.ErrNodeExists) {
		return nil, err
	}
	session := w.conn.SessionID()
	candidates, _, changed, err := w.conn.ChildrenW("/election")
	if err != nil {
		return nil, err
	}
	slices.SortFunc(candidates, func(a, b string) int { return strings.Compare(a[len(w.prefix):], b[len(w.prefix):]) })
	// The prefix identifies this worker's znode even if the response to Create was lost.
	position := slices.IndexFunc(candidates, func(name string) bool { return strings.HasPrefix(name, w.prefix) })
	if position == 0 {
		w.electedSession.Store(session)
	} else {
		w.electedSession.Store(0)
	}
	if position < 0 {
		_, err = w.conn.Create("/election/"+w.prefix, nil, zk.FlagEphemeral|zk.FlagSequence, acl)
	}
	return changed, err
}
