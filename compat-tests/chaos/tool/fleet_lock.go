// ZooKeeper's lock recipe, checked without a clock. Each holder writes to the lock's znode several times. The versions of these writes
// order them, so two simultaneous holders show as a write by an earlier holder that follows a write by a later one.

package main

import (
	"cmp"
	"fmt"
	"math/rand"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"
)

const (
	lockCount         = 4
	contendersPerLock = 4
	holderPause       = 500 * time.Millisecond
	sequenceDigits    = 10
)

type holderWrite struct {
	version int32
	holder  string // the name of the holder's sequential znode
}

type lockHistory struct {
	path    string
	mutex   sync.Mutex
	writes  []holderWrite // sorted by version
	holders int
}

func compareSequence(a, b string) int {
	return cmp.Compare(a[len(a)-sequenceDigits:], b[len(b)-sequenceDigits:])
}

// record adds an acknowledged write. Responses to different clients may arrive in any order.
func (l *lockHistory) record(write holderWrite) error {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	at, isRepeated := slices.BinarySearchFunc(l.writes, write, func(a, b holderWrite) int { return cmp.Compare(a.version, b.version) })
	if isRepeated {
		return fmt.Errorf("an acknowledged write is lost: version %d was written twice", write.version)
	}
	l.writes = slices.Insert(l.writes, at, write)
	for index := max(at, 1); index < min(at+2, len(l.writes)); index++ {
		earlier := l.writes[index-1]
		later := l.writes[index]
		if earlier.holder != later.holder && compareSequence(earlier.holder, later.holder) >= 0 {
			return fmt.Errorf("the lock has two holders: %+v follows %+v", later, earlier)
		}
	}
	if at == 0 || l.writes[at-1].holder != write.holder {
		l.holders++
	}
	return nil
}

func (l *lockHistory) holderCount() int {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return l.holders
}

type contender struct {
	lock       *lockHistory
	prefix     string
	random     *rand.Rand
	held       string // the name of the znode with which this client believes that it holds the lock
	session    int64  // the owner of that znode
	writesLeft int
}

func (l *contender) step(c *client) error {
	if l.held == "" {
		return l.acquire(c)
	}
	path := l.lock.path + "/" + l.held
	if l.writesLeft == 0 {
		err := ignore(c.Delete(path, -1), zk.ErrNoNode)
		if err == nil {
			l.held = ""
		}
		return err
	}
	if c.SessionID() != l.session {
		l.held = ""
		return nil
	}
	// The write is unconditional: like an application, the holder relies only on its session.
	stat, err := c.Set(l.lock.path, []byte(l.held), -1)
	// The library may have sent the request in a new session, which does not hold the lock.
	if err == nil && c.SessionID() == l.session {
		must(l.lock.path, l.lock.record(holderWrite{stat.Version, l.held}))
		l.writesLeft--
		c.sleep(holderPause)
	}
	return err
}

func (l *contender) acquire(c *client) error {
	queue, _, err := c.Children(l.lock.path)
	if err != nil {
		return err
	}
	slices.SortFunc(queue, compareSequence)
	position := slices.IndexFunc(queue, func(name string) bool { return strings.HasPrefix(name, l.prefix) })
	if position < 0 {
		_, err := c.Create(l.lock.path+"/"+l.prefix, nil, zk.FlagEphemeral|zk.FlagSequence, openACL)
		return err
	}
	// Watch the predecessor, or the first znode if it is this client's, because it may belong to an expired session.
	_, stat, deleted, err := c.GetW(l.lock.path + "/" + queue[max(position-1, 0)])
	if err != nil {
		return ignore(err, zk.ErrNoNode)
	}
	if position == 0 && stat.EphemeralOwner == c.SessionID() {
		l.held = queue[0]
		l.session = stat.EphemeralOwner
		l.writesLeft = 2 + l.random.Intn(8)
		return nil
	}
	select {
	case <-deleted:
	case <-c.stopped:
	}
	return nil
}
