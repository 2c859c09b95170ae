package main

import (
	"bufio"
	"encoding/binary"
	"io"
	"net"
	"time"
)

const (
	opCreate   = 1
	opDelete   = 2
	opGetData  = 4
	opSetData  = 5
	opSync     = 9
	opMulti    = 14
	opAddWatch = 106

	flagEphemeral  = 1
	flagSequential = 2

	eventXid         = -1
	eventDataChanged = 3

	sessionTimeoutMs = 30000
	// A server that is silent for this long has lost a request.
	answerLimit = 60 * time.Second
)

// record is a message of ZooKeeper's client protocol, being written or being read from its front.
type record []byte

func (r record) int32(value int32) record { return binary.BigEndian.AppendUint32(r, uint32(value)) }
func (r record) text(value string) record { return append(r.int32(int32(len(value))), value...) }

func (r *record) take(size int) record {
	taken := (*r)[:size]
	*r = (*r)[size:]
	return taken
}

func (r *record) takeInt32() int32 { return int32(binary.BigEndian.Uint32(r.take(4))) }
func (r *record) takeInt64() int64 { return int64(binary.BigEndian.Uint64(r.take(8))) }
func (r *record) takeText() string { return string(r.take(max(0, int(r.takeInt32())))) }

// stat holds how often the data and the children of a znode have changed.
type stat struct{ version, cversion int32 }

func (r *record) takeStat() stat {
	fields := r.take(68)[32:]
	return stat{fields.takeInt32(), fields.takeInt32()}
}

// request is an operation, and what is done with a reply without an error.
type request struct {
	op       int32
	body     record
	answered func(reply record)
}

func createBody(path string, flags int32) record {
	const allPermissions = 31
	return record{}.text(path).text("").int32(1).int32(allPermissions).text("world").text("anyone").int32(flags)
}

func setBody(path string) record { return record{}.text(path).text("some data").int32(-1) }

func (r record) multiPart(op int32, body record) record {
	return append(append(r.int32(op), 0).int32(-1), body...)
}

func (r record) multiEnd() record { return append(r.int32(-1), 1).int32(-1) }

// link is the connection of one session. It never connects again.
type link struct {
	socket net.Conn
	input  *bufio.Reader
}

func connect(address string) (*link, error) {
	socket, err := net.DialTimeout("tcp", address, answerLimit)
	if err != nil {
		return nil, err
	}
	l := &link{socket, bufio.NewReaderSize(socket, 1024)}
	// Protocol version and last zxid, the timeout, no session, and its password.
	hello := append(make(record, 12).int32(sessionTimeoutMs), make(record, 8)...).text(string(make([]byte, 16)))
	if err := l.send(record{}.text(string(hello))); err != nil {
		return nil, err
	}
	_, err = l.receive()
	return l, err
}

func (l *link) send(frames record) error {
	if err := l.socket.SetDeadline(time.Now().Add(answerLimit)); err != nil {
		return err
	}
	_, err := l.socket.Write(frames)
	return err
}

func (l *link) receive() (record, error) {
	frame := make(record, 4)
	if _, err := io.ReadFull(l.input, frame); err != nil {
		return nil, err
	}
	frame = make(record, frame.takeInt32())
	_, err := io.ReadFull(l.input, frame)
	return frame, err
}
