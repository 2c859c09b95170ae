package main

import (
	"fmt"
	"strings"
)

// client is the only writer of its znode, so it knows what each reply must say. It watches the znodes of two other clients.
type client struct {
	*link
	findings *findings
	// Its own znode, the one with its persistent watch, and the one with its one-time watch.
	own, followed, watched string

	xid      int32
	lastZxid int64
	// What was acknowledged.
	written stat
	created int32
	// The events of the persistent watch.
	heard         stat
	lastEventZxid int64
	// The one-time watch is set, and was so at this version.
	isArmed      bool
	armedVersion int32
	isClosed     bool
}

// call sends the requests at once, and reads until all are answered.
func (c *client) call(requests ...request) error {
	var frames record
	for index, request := range requests {
		frames = append(frames.int32(int32(8+len(request.body))).int32(c.xid+1+int32(index)).int32(request.op), request.body...)
	}
	if err := c.send(frames); err != nil {
		return err
	}
	for len(requests) > 0 {
		reply, err := c.receive()
		if err != nil {
			return err
		}
		xid, zxid, code := reply.takeInt32(), reply.takeInt64(), reply.takeInt32()
		if xid == eventXid {
			c.event(zxid, reply)
			continue
		}
		c.xid++
		if xid != c.xid || zxid < c.lastZxid {
			c.findings.add("out_of_order", "%s: reply %d at %#x, after %d at %#x", c.own, xid, zxid, c.xid-1, c.lastZxid)
		}
		c.lastZxid = zxid
		if code != 0 {
			c.findings.add("errors", "%s: error %d for operation %d", c.own, code, requests[0].op)
		} else if requests[0].answered != nil {
			requests[0].answered(reply)
		}
		requests = requests[1:]
	}
	return nil
}

func (c *client) event(zxid int64, event record) {
	kind, _, path := event.takeInt32(), event.takeInt32(), event.takeText()
	if path == c.watched {
		if !c.isArmed {
			c.findings.add("events_doubled", "%s: an event of %s without a watch", c.own, path)
		}
		c.isArmed = false
		return
	}
	// A Java server before 3.9 sends no zxid with an event.
	if zxid > 0 && zxid < c.lastEventZxid {
		c.findings.add("out_of_order", "%s: an event at %#x after one at %#x", c.own, zxid, c.lastEventZxid)
	}
	c.lastEventZxid = zxid
	if kind == eventDataChanged {
		c.heard.version++
	} else {
		c.heard.cversion++
	}
}

// expect compares a counter of the server with the number of acknowledged writes, and goes on with the server's.
func (c *client) expect(counter *int32, got int32, what string) {
	if got > *counter {
		c.findings.add("writes_twice", "%s: %s is %d, not %d", c.own, what, got, *counter)
	} else if got < *counter {
		c.findings.add("writes_lost", "%s: %s is %d, not %d", c.own, what, got, *counter)
	}
	*counter = got
}

func (c *client) wasSet(reply record) {
	c.written.version++
	c.expect(&c.written.version, reply.takeStat().version, "the version after a set")
}

func (c *client) set() request { return request{opSetData, setBody(c.own), c.wasSet} }

func (c *client) createNext() request {
	return request{opCreate, createBody(c.own+"/n-", flagSequential), func(reply record) {
		var number int32
		_, digits, _ := strings.Cut(reply.takeText(), "/n-")
		fmt.Sscanf(digits, "%d", &number)
		c.expect(&c.created, number, "the sequence number")
		c.created++
		c.written.cversion++
	}}
}

func (c *client) deleteAndSet() request {
	remove := record{}.text(fmt.Sprintf("%s/n-%010d", c.own, c.created-1)).int32(-1)
	body := record{}.multiPart(opDelete, remove).multiPart(opSetData, setBody(c.own)).multiEnd()
	return request{opMulti, body, func(reply record) {
		const partHeadBytes = 9
		if head := reply.take(partHeadBytes); head.takeInt32() != opDelete {
			c.findings.add("errors", "%s: a multi failed with %d", c.own, reply.takeInt32())
			return
		}
		reply.take(partHeadBytes)
		c.written.cversion++
		c.wasSet(reply)
	}}
}

func get(path string, watch byte, answered func(stat)) request {
	return request{opGetData, append(record{}.text(path), watch), func(reply record) {
		reply.takeText()
		answered(reply.takeStat())
	}}
}

func (c *client) readOwn() request {
	return get(c.own, 0, func(got stat) {
		c.expect(&c.written.version, got.version, "the version of a read")
		c.expect(&c.written.cversion, got.cversion, "the cversion of a read")
	})
}

// watch sets the one-time watch. Its event must come before any reply that shows the change.
func (c *client) watch() request {
	return get(c.watched, 1, func(got stat) {
		if c.isArmed && got.version != c.armedVersion {
			c.findings.add("events_missed", "%s: %s is at version %d, and was watched at %d", c.own, c.watched, got.version, c.armedVersion)
		}
		c.isArmed, c.armedVersion = true, got.version
	})
}

// readFollowed checks the persistent watch: a read shows exactly the changes whose events came before it.
func (c *client) readFollowed() request {
	return get(c.followed, 0, func(got stat) {
		if c.heard.version < got.version || c.heard.cversion < got.cversion {
			c.findings.add("events_missed", "%s: %v events for %v changes of %s", c.own, c.heard, got, c.followed)
		} else if c.heard != got {
			c.findings.add("events_doubled", "%s: %v events for %v changes of %s", c.own, c.heard, got, c.followed)
		}
		c.heard = got
	})
}

func (c *client) sync() request { return request{opSync, record{}.text(c.own), nil} }

// step is the next few requests of an endless cycle.
func (c *client) step(number int) []request {
	switch number % 4 {
	case 0:
		return []request{c.set(), c.createNext()}
	case 1:
		return []request{c.deleteAndSet(), c.readOwn()}
	case 2:
		return []request{c.sync(), c.readFollowed()}
	default:
		return []request{c.watch(), c.set()}
	}
}
