// Leader election: candidates wait in a queue, and the first one leads until its session ends.
//
//	go run ./election NAME CANDIDATE    prints "leads" once it does, and gives way when it is interrupted
package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

func main() {
	name, candidate := os.Args[1], os.Args[2]
	client, err := clientv3.New(clientv3.Config{Endpoints: strings.Split(cmp.Or(os.Getenv("ETCDCTL_ENDPOINTS"), "http://127.0.0.1:2379"), ",")})
	check(err)
	defer client.Close()
	// The session's lease expires ten seconds after its process dies.
	session, err := concurrency.NewSession(client, concurrency.WithTTL(10))
	check(err)
	defer session.Close()

	interrupted, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	election := concurrency.NewElection(session, "elections/"+name)
	if err := election.Campaign(interrupted, candidate); err != nil {
		return
	}
	// A candidate whose session expired while it waited is no longer in the queue.
	leader, err := election.Leader(interrupted)
	check(err)
	if string(leader.Kvs[0].Key) != election.Key() {
		log.Fatal("the session has ended in the queue")
	}
	// The leader includes this revision in its requests to others. A later leader has a higher one.
	fmt.Println(candidate, "leads since revision", election.Rev())
	select {
	case <-interrupted.Done():
		check(election.Resign(context.Background()))
	case <-session.Done():
		log.Fatal("the session has ended: another process may lead")
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
