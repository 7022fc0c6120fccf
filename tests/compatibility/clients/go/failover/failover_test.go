// Package failover kills and restarts each member of a cluster while etcd's Go client uses all of them.
// QUORATE_PROGRAM names the server binary.
package failover

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

const (
	writers      = 8
	readers      = 4
	leaseTTLSecs = 15
	prefix       = "writes/"
	lastKey      = prefix + "last"
)

func TestOnlyCallsToAKilledMemberFail(t *testing.T) {
	members := startCluster(t)
	load := startLoad(t, members)
	for _, m := range members {
		load.awaitProgress()
		m.makeLeader(t, members)
		load.killed.Store(m)
		m.kill()
		load.awaitProgress()
		// The calls on the broken connection have ended. From here on, the member's calls must succeed again.
		load.killed.Store(nil)
		load.renewed.Store(false)
		load.answered[m.endpoint].Store(false)
		m.start(t)
		eventually(t, "the client uses "+m.name+" again", func(context.Context) bool { return load.answered[m.endpoint].Load() })
	}
	load.awaitProgress()
	eventually(t, "the lease is renewed after the last kill", func(context.Context) bool { return load.renewed.Load() || t.Failed() })
	load.stopWorkers()
	load.verify(members)
}

// load is one client with all endpoints and default settings, and what it has seen.
type load struct {
	t      *testing.T
	client *clientv3.Client
	lease  clientv3.LeaseID

	// killed is the member that is down, or nil.
	killed atomic.Pointer[member]
	// answered tells for each endpoint that a call has succeeded there.
	answered map[string]*atomic.Bool
	// renewed tells that KeepAlive has delivered a response.
	renewed atomic.Bool
	// brokenCalls counts the calls that failed on a connection to the killed member.
	brokenCalls atomic.Int64

	// successes has a counter for each worker.
	successes []*atomic.Int64
	workers   sync.WaitGroup
	stopped   atomic.Bool

	// acknowledged maps the key of each successful write to its revision. latestKey is one of the newest.
	acknowledged sync.Map
	latestKey    atomic.Value
	// watched delivers all events once the watch has seen lastKey or has ended.
	watched chan []*clientv3.Event
}

func startLoad(t *testing.T, members []*member) *load {
	l := &load{t: t, answered: map[string]*atomic.Bool{}, watched: make(chan []*clientv3.Event, 1)}
	var endpoints []string
	for _, m := range members {
		endpoints = append(endpoints, m.endpoint)
		l.answered[m.endpoint] = new(atomic.Bool)
	}
	l.client = connect(t, endpoints, grpc.WithChainUnaryInterceptor(l.observe))
	ctx, cancel := context.WithTimeout(t.Context(), stepTimeout)
	defer cancel()
	lease, err := l.client.Grant(ctx, leaseTTLSecs)
	if err != nil {
		t.Fatal(err)
	}
	l.lease = lease.ID
	if err := l.write(ctx, prefix+"first"); err != nil {
		t.Fatal(err)
	}
	renewals, err := l.client.KeepAlive(t.Context(), l.lease)
	if err != nil {
		t.Fatal(err)
	}

	var streams sync.WaitGroup
	t.Cleanup(streams.Wait)
	streams.Go(func() { l.followRenewals(renewals) })
	streams.Go(func() { l.watched <- l.watch() })
	t.Cleanup(l.stopWorkers)
	for writer := range writers {
		l.startWorker("a write", func(ctx context.Context, round int) error {
			return l.write(ctx, fmt.Sprint(prefix, writer, "/", round))
		})
	}
	for range readers {
		l.startWorker("a read", l.read)
	}
	l.startWorker("a renewal", l.renew)
	return l
}

// brokenKey names a *bool in the context of a call. It tells that the call's last attempt broke with the killed member's connection.
type brokenKey struct{}

// observe sees each attempt of a call and changes nothing. So it also finds the errors that the client hides by repeating a read.
func (l *load) observe(
	ctx context.Context, method string, request, response any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	var server peer.Peer
	err := invoke(ctx, method, request, response, conn, append(options, grpc.Peer(&server))...)
	endpoint := fmt.Sprint(server.Addr)
	killed := l.killed.Load()
	wentToKilled := killed != nil && endpoint == killed.endpoint
	sentByMember := strings.HasPrefix(status.Convert(err).Message(), "etcdserver:")
	isBroken := wentToKilled && status.Code(err) == codes.Unavailable && !sentByMember
	if broken, ok := ctx.Value(brokenKey{}).(*bool); ok {
		*broken = isBroken
	}
	if err == nil {
		l.answered[endpoint].Store(true)
	} else if !isBroken {
		l.fail("%s at %s: %v", method, endpoint, err)
	}
	return err
}

// fail reports an error, unless the test has ended and so has cancelled all calls.
func (l *load) fail(format string, values ...any) {
	if l.t.Context().Err() != nil {
		return
	}
	down := "no member"
	if killed := l.killed.Load(); killed != nil {
		down = killed.endpoint
	}
	l.t.Errorf("while %s is down: %s", down, fmt.Sprintf(format, values...))
}

func (l *load) startWorker(what string, call func(ctx context.Context, round int) error) {
	successes := new(atomic.Int64)
	l.successes = append(l.successes, successes)
	l.workers.Go(func() {
		// The limit on the rate keeps a restarted member from needing a snapshot, during which a write may time out.
		rate := time.Tick(20 * time.Millisecond)
		for round := 0; !l.stopped.Load(); round++ {
			var isBroken bool
			ctx, cancel := context.WithTimeout(context.WithValue(l.t.Context(), brokenKey{}, &isBroken), stepTimeout)
			err := call(ctx, round)
			cancel()
			switch {
			case err == nil:
				successes.Add(1)
			case isBroken:
				l.brokenCalls.Add(1)
			default:
				l.fail("%s returned: %v", what, err)
			}
			<-rate
		}
	})
}

func (l *load) stopWorkers() {
	l.stopped.Store(true)
	l.workers.Wait()
}

// awaitProgress waits until each worker has succeeded in several calls that began after this one.
func (l *load) awaitProgress() {
	var goals []int64
	for _, successes := range l.successes {
		goals = append(goals, successes.Load()+5)
	}
	for worker, goal := range goals {
		eventually(l.t, "all workers are served", func(context.Context) bool { return l.successes[worker].Load() >= goal })
	}
}

// write is the only write of its key, so a version above 1 shows that it was applied twice. The key vanishes if the lease ends.
func (l *load) write(ctx context.Context, key string) error {
	response, err := l.client.Put(ctx, key, "", clientv3.WithLease(l.lease))
	if err == nil {
		l.acknowledged.Store(key, response.Header.Revision)
		l.latestKey.Store(key)
	}
	return err
}

// read is linearizable, so it must find a key whose write was acknowledged before.
func (l *load) read(ctx context.Context, _ int) error {
	key := l.latestKey.Load().(string)
	response, err := l.client.Get(ctx, key)
	if err == nil && len(response.Kvs) != 1 {
		l.fail("a read at revision %d misses %s", response.Header.Revision, key)
	}
	return err
}

// renew makes sure that a kill meets a renewal. KeepAlive sends only three in a TTL.
func (l *load) renew(ctx context.Context, _ int) error {
	_, err := l.client.KeepAliveOnce(ctx, l.lease)
	return err
}

func (l *load) followRenewals(renewals <-chan *clientv3.LeaseKeepAliveResponse) {
	for range renewals {
		l.renewed.Store(true)
	}
	l.fail("the client has given up its lease")
}

// watch must not fail at all, because the client resumes it at another member.
func (l *load) watch() (events []*clientv3.Event) {
	for response := range l.client.Watch(l.t.Context(), prefix, clientv3.WithPrefix(), clientv3.WithRev(1)) {
		if err := response.Err(); err != nil {
			l.fail("the watch: %v", err)
		}
		for _, event := range response.Events {
			events = append(events, event)
			if string(event.Kv.Key) == lastKey {
				return events
			}
		}
	}
	l.fail("the watch has ended")
	return events
}

// verify compares the acknowledged writes, the events of the watch and the keys of each member.
func (l *load) verify(members []*member) {
	t := l.t
	ctx, cancel := context.WithTimeout(t.Context(), stepTimeout)
	defer cancel()
	if err := l.write(ctx, lastKey); err != nil {
		t.Fatal(err)
	}
	var events []*clientv3.Event
	select {
	case events = <-l.watched:
	case <-ctx.Done():
		t.Fatal("the watch does not see the last write")
	}
	revisions := map[string]int64{}
	for number, event := range events {
		// The empty store is at revision 1, and nobody else writes.
		if !event.IsCreate() || event.Kv.ModRevision != int64(number)+2 {
			t.Fatalf("event %d is not the creation of a key at the next revision: %v", number, event)
		}
		revisions[string(event.Kv.Key)] = event.Kv.ModRevision
	}
	for key, revision := range l.acknowledged.Range {
		if seen := revisions[key.(string)]; seen != revision {
			t.Fatalf("%s was acknowledged with revision %d and watched with %d", key, revision, seen)
		}
	}
	for _, m := range members {
		stored, err := m.admin.Get(ctx, prefix, clientv3.WithPrefix())
		if err != nil {
			t.Fatal(err)
		}
		if len(stored.Kvs) != len(events) {
			t.Fatalf("%s has %d keys after %d events", m.name, len(stored.Kvs), len(events))
		}
		for _, kv := range stored.Kvs {
			if kv.Version != 1 || kv.ModRevision != revisions[string(kv.Key)] {
				t.Fatalf("%s has %v, which was watched with revision %d", m.name, kv, revisions[string(kv.Key)])
			}
		}
	}
	t.Logf("%d writes, each applied once; %d calls failed on a connection to a killed member", len(events), l.brokenCalls.Load())
}
