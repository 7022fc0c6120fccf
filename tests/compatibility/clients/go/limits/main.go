// The clients of `bench limits`. They use clientv3 with its default retries.
//
//	limits load [FLAG...]     sends a light load at a fixed rate
//	limits crowd [FLAG...]    lets many clients connect at the same moment
//
// Both prepare their data, print "ready", and wait for a line of input. Then they run, and print their report as one line of JSON.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// How long the preparation may take, on a busy machine.
	preparationTimeout = 60 * time.Second
	// Servers accept 128 operations in a transaction by default.
	putsPerTxn = 100
)

func main() {
	log.SetFlags(0)
	commands := map[string]func([]string) report{"load": runLoad, "crowd": runCrowd}
	if len(os.Args) < 2 || commands[os.Args[1]] == nil {
		log.Fatal("usage: limits load|crowd [FLAG...]")
	}
	check(json.NewEncoder(os.Stdout).Encode(commands[os.Args[1]](os.Args[2:])))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// awaitStart reports that the preparation is done, and returns the time at which the answer came.
func awaitStart() time.Time {
	fmt.Println("ready")
	must(bufio.NewReader(os.Stdin).ReadString('\n'))
	return time.Now()
}

// fill writes the keys from PREFIX0 to PREFIX(count-1), and returns the last revision.
func fill(ctx context.Context, client *clientv3.Client, prefix string, count, valueBytes int) (revision int64) {
	value := string(make([]byte, valueBytes))
	for first := 0; first < count; first += putsPerTxn {
		var puts []clientv3.Op
		for number := first; number < min(first+putsPerTxn, count); number++ {
			puts = append(puts, clientv3.OpPut(fmt.Sprint(prefix, number), value))
		}
		revision = must(client.Txn(ctx).Then(puts...).Commit()).Header.Revision
	}
	return revision
}
