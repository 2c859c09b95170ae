// The Go client with a backlog: see ../../held_clients.py.
package main

import (
	"fmt"
	"log"
	"os"
	"time"

	"github.com/go-zookeeper/zk"
)

func main() {
	client, events, err := zk.Connect([]string{os.Args[1]}, 6*time.Second)
	if err == nil {
		_, err = client.Create(os.Args[2], nil, zk.FlagEphemeral, zk.WorldACL(zk.PermAll))
	}
	if err != nil {
		log.Fatal(err)
	}
	for i := 0; i < 1000; i++ {
		go func() {
			if found, _, _ := client.Exists(os.Args[2]); found {
				fmt.Println("reply")
			} else {
				fmt.Println("lost")
			}
		}()
	}
	for event := range events {
		if event.State == zk.StateDisconnected || event.State == zk.StateExpired {
			fmt.Println("lost")
		}
	}
}
