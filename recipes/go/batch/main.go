// Batched writes: many keys in one transaction cost one entry of the log, and appear at one revision.
//
//	go run ./batch PREFIX < LINES    writes each line under a key of its own, up to 128 at a time
package main

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// The default of --max-txn-ops, the limit on operations in a transaction.
const batchMax = 128

func main() {
	client, err := clientv3.New(clientv3.Config{Endpoints: strings.Split(cmp.Or(os.Getenv("ETCDCTL_ENDPOINTS"), "http://127.0.0.1:2379"), ",")})
	check(err)
	defer client.Close()

	var batch []clientv3.Op
	write := func() {
		if len(batch) > 0 {
			answer, err := client.Txn(context.Background()).Then(batch...).Commit()
			check(err)
			fmt.Println(len(batch), "keys at revision", answer.Header.Revision)
			batch = batch[:0]
		}
	}
	lines := bufio.NewScanner(os.Stdin)
	for number := 0; lines.Scan(); number++ {
		batch = append(batch, clientv3.OpPut(fmt.Sprintf("%s%08d", os.Args[1], number), lines.Text()))
		if len(batch) == batchMax {
			write()
		}
	}
	check(lines.Err())
	write()
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
