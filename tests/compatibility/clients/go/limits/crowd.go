package main

import (
	"context"
	"encoding/base64"
	"errors"
	"flag"
	"fmt"
	"log"
	"sync"
	"sync/atomic"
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
	// The password of all users.
	password = "secret"
	// The hash of the password, with bcrypt's default cost. Even a fast core needs this long to check it.
	passwordHash = "$2a$10$PKg0GRVn6ZimH8Bg.deahefcilkNq/lMr4thCp0gjwScB6U8jPmlu"
	checkTimeMin = 20 * time.Millisecond
	// What watchers have missed while they were away.
	missedRevisions  = 10_000
	missedValueBytes = 1024
	missedWriters    = 100
	// A returning crowd first connects with this many agents at a time.
	connectors = 16
)

// crowd is a number of agents, each with a client and a connection of its own. Each counts as one request.
type crowd struct {
	*access
	size int
	// What an agent does after the start.
	act func(ctx context.Context, agent int) error
}

func runCrowd(arguments []string) report {
	var c crowd
	flags := flag.NewFlagSet("crowd", flag.ExitOnError)
	kind := flags.String("kind", "", "tls, logins, watchers or returning")
	timeout := flags.Duration("timeout", time.Minute, "an agent fails after this time")
	flags.IntVar(&c.size, "size", 100, "number of agents")
	c.access = parseFlags(flags, arguments)

	ctx, cancel := context.WithTimeout(context.Background(), preparationTimeout)
	defer cancel()
	client := c.connect(c.endpoints[0])
	switch *kind {
	case "tls":
		c.prepareTLS(ctx, client)
	case "logins":
		c.prepareLogins(ctx, client)
	case "watchers":
		c.prepareWatchers(ctx, client)
	case "returning":
		c.prepareReturn(ctx, client)
	default:
		log.Fatalf("unknown kind of crowd %q", *kind)
	}
	check(client.Close())
	c.handshakes.Store(0)
	return c.arrive(awaitStart().Add(*timeout))
}

// arrive starts all agents. Their connections stay open until the program ends.
func (c *crowd) arrive(deadline time.Time) report {
	ctx, cancel := context.WithDeadline(context.Background(), deadline)
	defer cancel()
	var agents sync.WaitGroup
	var outcomes tally
	var served atomic.Int64
	for agent := range c.size {
		agents.Go(func() {
			err := c.act(ctx, agent)
			if err == nil {
				served.Add(1)
			} else {
				err = fmt.Errorf("crowd: %w", err)
			}
			outcomes.add(err)
		})
	}
	agents.Wait()
	if c.handshakes.Load() < served.Load() {
		log.Fatalf("%d agents were served after only %d handshakes with a certificate", served.Load(), c.handshakes.Load())
	}
	return outcomes.report()
}

// configOf gives each agent one endpoint, and so one connection.
func (c *crowd) configOf(ctx context.Context, agent int) clientv3.Config {
	config := c.config(c.endpoints[agent%len(c.endpoints)])
	config.Context = ctx
	return config
}

func keyOf(agent int) string {
	return fmt.Sprint(agentPrefix, agent)
}

func readKey(ctx context.Context, client *clientv3.Client, agent int) error {
	response, err := client.Get(ctx, keyOf(agent))
	if err == nil && len(response.Kvs) == 0 {
		return errors.New("the key is missing")
	}
	return err
}

func nextEvent(ctx context.Context, watch clientv3.WatchChan) error {
	for {
		select {
		case response, isOpen := <-watch:
			if !isOpen {
				return errors.New("the event has not arrived")
			}
			if response.Err() != nil || len(response.Events) > 0 {
				return response.Err()
			}
		case <-ctx.Done():
			return errors.New("the event has not arrived")
		}
	}
}

func (c *crowd) prepareTLS(ctx context.Context, client *clientv3.Client) {
	fill(ctx, client, agentPrefix, c.size, agentValueBytes)
	c.act = func(ctx context.Context, agent int) error {
		client, err := clientv3.New(c.configOf(ctx, agent))
		if err != nil {
			return err
		}
		return readKey(ctx, client, agent)
	}
}

// prepareLogins expects a member with the lowest --bcrypt-cost, so that it adds users quickly. It then gives them the usual hashes.
func (c *crowd) prepareLogins(ctx context.Context, client *clientv3.Client) {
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
	// No agent is this user, because a member may remember the passwords that it has checked.
	addUser("probe")
	began := time.Now()
	must(client.Authenticate(ctx, "probe", password))
	if took := time.Since(began); took < checkTimeMin {
		log.Fatalf("a login took only %v", took)
	}
	c.act = func(ctx context.Context, agent int) error {
		config := c.configOf(ctx, agent)
		config.Username, config.Password = userOf(agent), password
		// A new client logs in at once.
		_, err := clientv3.New(config)
		return err
	}
}

// prepareWatchers writes a history of other keys, and then one event for each agent. An agent that receives it has caught up.
func (c *crowd) prepareWatchers(ctx context.Context, client *clientv3.Client) {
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
	c.act = func(ctx context.Context, agent int) error {
		client, err := clientv3.New(c.configOf(ctx, agent))
		if err != nil {
			return err
		}
		return nextEvent(ctx, client.Watch(ctx, keyOf(agent), clientv3.WithRev(lastSeen+1)))
	}
}

// prepareReturn connects all agents, and lets each watch its key. The members must be killed before the start. An agent has returned
// when it has read and written its key, and its watch has reported that write.
func (c *crowd) prepareReturn(ctx context.Context, client *clientv3.Client) {
	fill(ctx, client, agentPrefix, c.size, agentValueBytes)
	clients, watches := make([]*clientv3.Client, c.size), make([]clientv3.WatchChan, c.size)
	var connecting sync.WaitGroup
	for first := range connectors {
		connecting.Go(func() {
			// The clients and watches must outlive the preparation.
			forever := context.Background()
			for agent := first; agent < c.size; agent += connectors {
				clients[agent] = must(clientv3.New(c.configOf(forever, agent)))
				watches[agent] = clients[agent].Watch(forever, keyOf(agent), clientv3.WithCreatedNotify())
				if response := <-watches[agent]; !response.Created || response.Err() != nil {
					log.Fatalf("the watch of agent %d was not created: %v", agent, response.Err())
				}
			}
		})
	}
	connecting.Wait()
	c.act = func(ctx context.Context, agent int) error {
		// The read comes first, because clientv3 would not repeat a write that it has sent on the broken connection.
		if err := readKey(ctx, clients[agent], agent); err != nil {
			return err
		}
		if _, err := clients[agent].Put(ctx, keyOf(agent), "returned"); err != nil {
			return err
		}
		return nextEvent(ctx, watches[agent])
	}
}
