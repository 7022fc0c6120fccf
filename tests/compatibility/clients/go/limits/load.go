package main

import (
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	writeInterval   = 100 * time.Millisecond
	readInterval    = 100 * time.Millisecond
	listInterval    = time.Second
	renewalInterval = 200 * time.Millisecond
	// The leases take turns, so each is renewed after about a third of its TTL, as clientv3's KeepAlive does.
	leaseCount   = 15
	leaseTTLSecs = 10

	// The load reads and lists the objects, and writes and watches the states.
	objectPrefix = "/objects/"
	objectCount  = 500
	objectBytes  = 1024
	statePrefix  = "/states/"
	stateCount   = 100
)

// load is an open loop: each request starts at its planned time, however many are still waiting. So all servers get the same requests.
type load struct {
	client     *clientv3.Client
	duration   time.Duration
	timeout    time.Duration
	valueBytes int

	began time.Time
	// The requests that count and have not ended.
	pending sync.WaitGroup
	tally   tally
	// For each write that counts, a channel that receives a value when the watcher has its event.
	events []chan struct{}
	// The ID of each lease, or NoLease if it was lost and has not been replaced yet.
	leases     [leaseCount]atomic.Int64
	lostLeases atomic.Int64

	mutex sync.Mutex
	// The times at which writes were acknowledged, since began.
	acknowledged   []time.Duration
	fastestWriteMs *int64
}

func runLoad(arguments []string) report {
	var l load
	flags := flag.NewFlagSet("load", flag.ExitOnError)
	compactions := flags.Int("compactions", 0, "first rewrite 8 MB and compact, this many times")
	flags.DurationVar(&l.duration, "duration", 10*time.Second, "the requests that start within this time count")
	flags.DurationVar(&l.timeout, "timeout", 10*time.Second, "a request fails after this time")
	flags.IntVar(&l.valueBytes, "value-bytes", 1024, "size of each written value; at least 8")
	cluster := parseFlags(flags, arguments)

	l.client = cluster.connect(cluster.endpoints...)
	// With all endpoints, chance would decide whether the watcher is at a member that has a fault.
	watcher := cluster.connect(cluster.endpoints[len(cluster.endpoints)-1])
	l.prepare(watcher, *compactions)
	l.began = awaitStart()
	l.repeat(writeInterval, l.write)
	l.repeat(writeInterval, l.awaitEvent)
	l.repeat(readInterval, l.read)
	l.repeat(listInterval, l.list)
	l.repeat(renewalInterval, l.renew)
	l.pending.Wait()

	result := l.tally.report()
	result.LostLeases = l.lostLeases.Load()
	l.mutex.Lock()
	defer l.mutex.Unlock()
	result.LongestGapMs = longestGap(l.acknowledged, l.duration).Milliseconds()
	result.FastestWriteMs = l.fastestWriteMs
	return result
}

func (l *load) prepare(watcher *clientv3.Client, compactions int) {
	ctx, cancel := context.WithTimeout(context.Background(), preparationTimeout)
	defer cancel()
	revision := fill(ctx, l.client, objectPrefix, objectCount, objectBytes)
	if compactions > 0 {
		revision = rewriteAndCompact(ctx, l.client, compactions)
	}
	l.events = make([]chan struct{}, l.duration/writeInterval)
	for number := range l.events {
		l.events[number] = make(chan struct{}, 1)
	}
	go l.watch(watcher, revision+1)
	for number := range l.leases {
		l.leases[number].Store(int64(must(l.client.Grant(ctx, leaseTTLSecs)).ID))
	}
}

// rewriteAndCompact leaves a database like one that is compacted regularly, and returns the last revision.
func rewriteAndCompact(ctx context.Context, client *clientv3.Client, times int) int64 {
	rewrite := func() int64 { return fill(ctx, client, "/rewritten/", 2700, 3000) }
	revision := rewrite()
	for range times {
		revision = rewrite()
		must(client.Compact(ctx, revision, clientv3.WithCompactPhysical()))
		// Servers tidy their files in the background after a compaction.
		time.Sleep(2 * time.Second)
	}
	return revision
}

// repeat starts a request at each interval. It goes on after the duration, so that the last requests that count meet the same load as
// the others.
func (l *load) repeat(interval time.Duration, request func(ctx context.Context, number int) error) {
	counted := int(l.duration / interval)
	l.pending.Add(counted)
	go func() {
		for number := 0; ; number++ {
			due := l.began.Add(time.Duration(number) * interval)
			time.Sleep(time.Until(due))
			go func() {
				ctx, cancel := context.WithDeadline(context.Background(), due.Add(l.timeout))
				defer cancel()
				if err := request(ctx, number); number < counted {
					l.tally.add(err)
					l.pending.Done()
				}
			}()
		}
	}()
}

func (l *load) write(ctx context.Context, number int) error {
	value, sent := make([]byte, l.valueBytes), time.Now()
	binary.BigEndian.PutUint64(value, uint64(number))
	_, err := l.client.Put(ctx, fmt.Sprint(statePrefix, number%stateCount), string(value))
	if err != nil {
		return fmt.Errorf("write: %w", err)
	}
	tookMs := time.Since(sent).Milliseconds()
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.acknowledged = append(l.acknowledged, time.Since(l.began))
	if l.fastestWriteMs == nil || tookMs < *l.fastestWriteMs {
		l.fastestWriteMs = &tookMs
	}
	return nil
}

// awaitEvent counts as a request even if its write fails. Otherwise the number of requests would depend on the server.
func (l *load) awaitEvent(ctx context.Context, number int) error {
	if number >= len(l.events) {
		return nil
	}
	select {
	case <-l.events[number]:
		return nil
	case <-ctx.Done():
		return errors.New("watch: the event of a write has not arrived")
	}
}

// watch resumes if the server cancels it, as applications do.
func (l *load) watch(watcher *clientv3.Client, revision int64) {
	for ; ; time.Sleep(time.Second) {
		for response := range watcher.Watch(context.Background(), statePrefix, clientv3.WithPrefix(), clientv3.WithRev(revision)) {
			for _, event := range response.Events {
				revision = event.Kv.ModRevision + 1
				if number := binary.BigEndian.Uint64(event.Kv.Value); number < uint64(len(l.events)) {
					select {
					case l.events[number] <- struct{}{}:
					default:
					}
				}
			}
		}
	}
}

func (l *load) read(ctx context.Context, number int) error {
	return l.get(ctx, "read", 1, fmt.Sprint(objectPrefix, number%objectCount))
}

func (l *load) list(ctx context.Context, _ int) error {
	return l.get(ctx, "list", objectCount, objectPrefix, clientv3.WithPrefix())
}

func (l *load) get(ctx context.Context, kind string, expectedKeys int, key string, options ...clientv3.OpOption) error {
	response, err := l.client.Get(ctx, key, options...)
	if err != nil {
		return fmt.Errorf("%s: %w", kind, err)
	}
	if len(response.Kvs) != expectedKeys {
		return fmt.Errorf("%s: %d keys instead of %d", kind, len(response.Kvs), expectedKeys)
	}
	return nil
}

// renew renews a lease, or replaces one that was lost.
func (l *load) renew(ctx context.Context, number int) error {
	lease := &l.leases[number%leaseCount]
	id := lease.Load()
	if id == int64(clientv3.NoLease) {
		granted, err := l.client.Grant(ctx, leaseTTLSecs)
		if err != nil {
			return fmt.Errorf("grant: %w", err)
		}
		lease.CompareAndSwap(id, int64(granted.ID))
		return nil
	}
	_, err := l.client.KeepAliveOnce(ctx, clientv3.LeaseID(id))
	if errors.Is(err, rpctypes.ErrLeaseNotFound) && lease.CompareAndSwap(id, int64(clientv3.NoLease)) {
		l.lostLeases.Add(1)
	}
	if err != nil {
		return fmt.Errorf("renewal: %w", err)
	}
	return nil
}
