// Busy clients that check every reply and every watch event, and count what a change of leader does to them.
//
//	load -servers HOST:PORT,… -root PATH -clients N -pause DURATION
//
// It prints a line when all clients are at work, and answers each line of its input with a line of JSON:
//
//	mark            waits until each connected client has had a new answer; tells the longest wait since the last mark
//	end HOST:PORT   stops the clients, compares what was acknowledged with what that server has, and tells the counts
package main

import (
	"bufio"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Findings of each kind that are printed.
const examplesMax = 5

type findings struct {
	sync.Mutex
	counts                map[string]int
	firstClose, lastClose time.Time
}

func (f *findings) add(kind, format string, values ...any) {
	f.Lock()
	defer f.Unlock()
	if f.counts[kind]++; f.counts[kind] <= examplesMax {
		log.Printf(kind+": "+format, values...)
	}
	if kind == "closed" {
		if f.lastClose = time.Now(); f.firstClose.IsZero() {
			f.firstClose = f.lastClose
		}
	}
}

type load struct {
	clients  []*client
	findings findings
	working  sync.WaitGroup
	isOver   atomic.Bool
	// The number of marks, and for each client that number at the beginning of its last answered call.
	marks       atomic.Int64
	passed      []atomic.Int64
	longestWait atomic.Int64
	requests    atomic.Int64
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func (l *load) each(do func(index int, c *client)) {
	var all sync.WaitGroup
	// More at once would overflow the listen queue of a server.
	permits := make(chan struct{}, 40)
	for index, c := range l.clients {
		all.Add(1)
		permits <- struct{}{}
		go func() {
			defer all.Done()
			do(index, c)
			<-permits
		}()
	}
	all.Wait()
}

func (l *load) visitor(address string) *client {
	link, err := connect(address)
	must(err)
	return &client{link: link, findings: &l.findings}
}

func (l *load) prepare(servers []string, root string, count int) {
	path := func(index int) string { return fmt.Sprintf("%s/%d", root, index%count) }
	for index := range count {
		l.clients = append(l.clients, &client{findings: &l.findings, own: path(index), followed: path(index + 1), watched: path(index + 2)})
	}
	l.passed = make([]atomic.Int64, count)
	first := l.visitor(servers[0])
	must(first.call(request{opCreate, createBody(root, 0), nil}))
	first.socket.Close()
	l.each(func(index int, c *client) {
		c.link = l.visitor(servers[index%len(servers)]).link
		must(c.call(request{opCreate, createBody(c.own, 0), nil}, request{opCreate, createBody(c.own+"-alive", flagEphemeral), nil}))
	})
	l.each(func(_ int, c *client) {
		must(c.call(c.sync(), request{opAddWatch, record{}.text(c.followed).int32(0), nil}))
	})
}

func (l *load) work(index int, pause time.Duration) {
	defer l.working.Done()
	c := l.clients[index]
	// The cycle may begin anywhere but at the delete.
	for number := []int{0, 2, 3}[index%3]; !l.isOver.Load(); number++ {
		time.Sleep(rand.N(2 * pause))
		marks, requests, began := l.marks.Load(), c.step(number), time.Now()
		if err := c.call(requests...); err != nil {
			c.isClosed = true
			l.findings.add("closed", "%s at %s: %v", c.own, c.socket.RemoteAddr(), err)
			c.socket.Close()
			l.passed[index].Store(1 << 62)
			return
		}
		wait := int64(time.Since(began))
		for longest := l.longestWait.Load(); wait > longest && !l.longestWait.CompareAndSwap(longest, wait); {
			longest = l.longestWait.Load()
		}
		l.requests.Add(int64(len(requests)))
		l.passed[index].Store(marks)
	}
}

func (l *load) mark() any {
	mark := l.marks.Add(1)
	for index := range l.passed {
		for l.passed[index].Load() < mark {
			time.Sleep(2 * time.Millisecond)
		}
	}
	return map[string]float64{"longest_wait_ms": float64(l.longestWait.Swap(0)) / 1e6}
}

func (l *load) end(address string) any {
	l.isOver.Store(true)
	l.working.Wait()
	l.each(func(_ int, c *client) {
		if !c.isClosed {
			if err := c.call(c.sync(), c.readOwn(), c.readFollowed(), c.watch(), get(c.own+"-alive", 0, func(stat) {})); err != nil {
				l.findings.add("closed", "%s at the end: %v", c.own, err)
			}
		}
	})
	judge := l.visitor(address)
	must(judge.call(request{opSync, record{}.text("/"), nil}))
	for _, c := range l.clients {
		must(judge.call(get(c.own, 0, func(got stat) {
			if got.version < c.written.version || got.cversion < c.written.cversion {
				l.findings.add("writes_lost", "%s: %v at the end, and %v was acknowledged", c.own, got, c.written)
			} else if got != c.written {
				l.findings.add("writes_unanswered", "%s: %v at the end, and %v was acknowledged", c.own, got, c.written)
			}
		})))
	}
	spread := l.findings.lastClose.Sub(l.findings.firstClose)
	return map[string]any{"findings": l.findings.counts, "requests": l.requests.Load(), "closed_over_ms": spread.Milliseconds()}
}

func main() {
	servers := flag.String("servers", "", "the clients are dealt to these servers")
	root := flag.String("root", "/load", "a new znode for the clients' znodes")
	count := flag.Int("clients", 1000, "number of sessions, at least 3")
	pause := flag.Duration("pause", 100*time.Millisecond, "mean time between two calls of a client")
	flag.Parse()
	log.SetFlags(log.Lmicroseconds)
	l := &load{findings: findings{counts: map[string]int{}}}
	l.prepare(strings.Split(*servers, ","), *root, *count)
	for index := range l.clients {
		l.working.Add(1)
		go l.work(index, *pause)
	}
	output := json.NewEncoder(os.Stdout)
	must(output.Encode(l.mark()))
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		if address, isEnd := strings.CutPrefix(input.Text(), "end "); isEnd {
			must(output.Encode(l.end(address)))
			return
		}
		must(output.Encode(l.mark()))
	}
}
