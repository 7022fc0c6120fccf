// A gRPC server and a client that finds it through etcd's resolver, for tests/deployment/services.
//
//	backend serve ADDRESS           answers health checks; after SIGUSR1 with NOT_SERVING
//	backend call ENDPOINT TARGET    for each line of its input, prints the servers that twenty calls have reached
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"net"
	"os"
	"os/signal"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/naming/resolver"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/peer"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func serve(address string) {
	server, state, signals := grpc.NewServer(), health.NewServer(), make(chan os.Signal, 1)
	healthpb.RegisterHealthServer(server, state)
	signal.Notify(signals, syscall.SIGUSR1)
	go func() {
		<-signals
		state.Shutdown()
	}()
	log.Fatal(server.Serve(must(net.Listen("tcp", address))))
}

func call(endpoint, target string) {
	etcd := must(clientv3.NewFromURL(endpoint))
	connection := must(grpc.NewClient("etcd:///"+target,
		grpc.WithResolvers(must(resolver.NewBuilder(etcd))),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultServiceConfig(`{"loadBalancingPolicy":"round_robin"}`)))
	client := healthpb.NewHealthClient(connection)
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); fmt.Println() {
		deadline, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		for range 20 {
			var reached peer.Peer
			if _, err := client.Check(deadline, &healthpb.HealthCheckRequest{}, grpc.Peer(&reached)); err == nil {
				fmt.Print(reached.Addr, " ")
			}
		}
		cancel()
	}
}

func main() {
	if os.Args[1] == "serve" {
		serve(os.Args[2])
	} else {
		call(os.Args[2], os.Args[3])
	}
}
