package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// Each agent has one key under this prefix.
	agentPrefix     = "/agents/"
	agentValueBytes = 100
	// A larger crowd shares users, because etcd's time to add users grows with the square of their number.
	usersMax = 1000
	// The hash of the password, with bcrypt's default cost. Even a fast core needs this long to check it.
	passwordHash = "$2a$10$PKg0GRVn6ZimH8Bg.deahefcilkNq/lMr4thCp0gjwScB6U8jPmlu"
	checkTimeMin = 20 * time.Millisecond
	// What watchers have missed while they were away.
	missedRevisions  = 10_000
	missedValueBytes = 1024
	missedWriters    = 100
)

// crowd is a number of agents, each with a client and a connection of its own. Each counts as one request.
type crowd struct {
	endpoint string
	size     int
	// Completes the settings of an agent's client.
	configure func(config *clientv3.Config, agent int)
	// The first thing that an agent does with its client.
	request func(ctx context.Context, client *clientv3.Client, key string) error
}

func runCrowd(arguments []string) report {
	c := crowd{configure: func(*clientv3.Config, int) {}, request: readKey}
	flags := flag.NewFlagSet("crowd", flag.ExitOnError)
	kind := flags.String("kind", "", "tls, logins or watchers")
	certificates := flags.String("certificates", "", "for tls: the directory with ca.pem, cert.pem and key.pem")
	timeout := flags.Duration("timeout", time.Minute, "an agent fails after this time")
	flags.StringVar(&c.endpoint, "endpoint", "", "client URL of the member at which the agents arrive")
	flags.IntVar(&c.size, "size", 100, "number of agents")
	check(flags.Parse(arguments))

	ctx, cancel := context.WithTimeout(context.Background(), preparationTimeout)
	defer cancel()
	switch *kind {
	case "tls":
		c.prepareTLS(ctx, *certificates)
	case "logins":
		c.prepareLogins(ctx)
	case "watchers":
		c.prepareWatchers(ctx)
	default:
		log.Fatalf("unknown kind of crowd %q", *kind)
	}
	return c.arrive(awaitStart().Add(*timeout))
}

// arrive starts all agents. Their connections stay open until the program ends.
func (c *crowd) arrive(deadline time.Time) report {
	ctx, cancel := context.WithDeadline(context.Background(), deadline)
	defer cancel()
	var agents sync.WaitGroup
	var outcomes tally
	for agent := range c.size {
		agents.Go(func() {
			config := configFor(c.endpoint)
			config.Context = ctx
			c.configure(&config, agent)
			client, err := clientv3.New(config)
			if err == nil {
				err = c.request(ctx, client, fmt.Sprint(agentPrefix, agent))
			}
			if err != nil {
				err = fmt.Errorf("crowd: %w", err)
			}
			outcomes.add(err)
		})
	}
	agents.Wait()
	return outcomes.report()
}

func readKey(ctx context.Context, client *clientv3.Client, key string) error {
	response, err := client.Get(ctx, key)
	if err == nil && len(response.Kvs) == 0 {
		return errors.New("the key is missing")
	}
	return err
}

func (c *crowd) prepareTLS(ctx context.Context, directory string) {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(filepath.Join(directory, "ca.pem"))))
	pair := must(tls.LoadX509KeyPair(filepath.Join(directory, "cert.pem"), filepath.Join(directory, "key.pem")))
	wasAskedForCertificate := make(chan struct{}, 1)
	config := configFor(c.endpoint)
	config.TLS = &tls.Config{RootCAs: roots, GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		select {
		case wasAskedForCertificate <- struct{}{}:
		default:
		}
		return &pair, nil
	}}
	fill(ctx, must(clientv3.New(config)), agentPrefix, c.size, agentValueBytes)
	if len(wasAskedForCertificate) == 0 {
		log.Fatal("the member has not asked for a client certificate")
	}
	settings := &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{pair}}
	c.configure = func(config *clientv3.Config, _ int) { config.TLS = settings }
}

// prepareLogins expects a member with the lowest --bcrypt-cost, so that it adds users quickly. It then gives them the usual hashes.
func (c *crowd) prepareLogins(ctx context.Context) {
	client := must(clientv3.New(configFor(c.endpoint)))
	auth := etcdserverpb.NewAuthClient(client.ActiveConnection())
	addUser := func(name string) {
		must(client.UserAdd(ctx, name, password))
		hash := base64.StdEncoding.EncodeToString([]byte(passwordHash))
		must(auth.UserChangePassword(ctx, &etcdserverpb.AuthUserChangePasswordRequest{Name: name, HashedPassword: hash}))
	}
	userOf := func(agent int) string { return fmt.Sprint("agent-", agent%usersMax) }
	for agent := range min(c.size, usersMax) {
		addUser(userOf(agent))
	}
	addUser("root")
	must(client.RoleAdd(ctx, "root"))
	must(client.UserGrantRole(ctx, "root", "root"))
	must(client.AuthEnable(ctx))
	began := time.Now()
	must(client.Authenticate(ctx, "root", password))
	if took := time.Since(began); took < checkTimeMin {
		log.Fatalf("a login took only %v", took)
	}
	c.configure = func(config *clientv3.Config, agent int) { config.Username, config.Password = userOf(agent), password }
	// A new client has already logged in.
	c.request = func(context.Context, *clientv3.Client, string) error { return nil }
}

// prepareWatchers writes a history of other keys, and then one event for each agent. An agent that receives it has caught up.
func (c *crowd) prepareWatchers(ctx context.Context) {
	client := must(clientv3.New(configFor(c.endpoint)))
	lastSeen := fill(ctx, client, agentPrefix, c.size, agentValueBytes)
	var writers sync.WaitGroup
	for writer := range missedWriters {
		writers.Go(func() {
			for range missedRevisions / missedWriters {
				must(client.Put(ctx, fmt.Sprint("/missed/", writer), string(make([]byte, missedValueBytes))))
			}
		})
	}
	writers.Wait()
	if behind := fill(ctx, client, agentPrefix, c.size, agentValueBytes) - lastSeen; behind < missedRevisions {
		log.Fatalf("the watchers are only %d revisions behind", behind)
	}
	c.request = func(ctx context.Context, client *clientv3.Client, key string) error {
		for response := range client.Watch(ctx, key, clientv3.WithRev(lastSeen+1)) {
			if response.Err() != nil || len(response.Events) > 0 {
				return response.Err()
			}
		}
		return errors.New("the event has not arrived")
	}
}
