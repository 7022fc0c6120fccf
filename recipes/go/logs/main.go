// Log collection: collectors watch a prefix to learn which files to start and stop following.
//
//	go run ./logs HOST    follows the files that stand at logs/HOST/... and says what it begins and ends
package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
)

func main() {
	prefix := "logs/" + os.Args[1] + "/"
	client, err := clientv3.New(clientv3.Config{Endpoints: strings.Split(cmp.Or(os.Getenv("ETCDCTL_ENDPOINTS"), "http://127.0.0.1:2379"), ",")})
	check(err)
	defer client.Close()

	files := map[string]string{}
	present, err := client.Get(context.Background(), prefix, clientv3.WithPrefix())
	check(err)
	for _, kv := range present.Kvs {
		begin(files, string(kv.Key), string(kv.Value))
	}
	// Watch from the revision after the list, so that no change is missed.
	changes := client.Watch(context.Background(), prefix, clientv3.WithPrefix(), clientv3.WithRev(present.Header.Revision+1))
	for change := range changes {
		check(change.Err())
		for _, event := range change.Events {
			if event.Type == clientv3.EventTypeDelete {
				fmt.Println("end", files[string(event.Kv.Key)])
				delete(files, string(event.Kv.Key))
			} else {
				begin(files, string(event.Kv.Key), string(event.Kv.Value))
			}
		}
	}
}

// A real collector starts to read the file here.
func begin(files map[string]string, key, file string) {
	fmt.Println("begin", file)
	files[key] = file
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
