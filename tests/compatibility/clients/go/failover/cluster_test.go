package failover

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
)

// stepTimeout bounds each wait and each call. Only a hang reaches it.
const stepTimeout = 2 * time.Minute

// member is a server process with default flags. The ports are fixed, because the suite has its own network namespace.
type member struct {
	name, endpoint, log string
	words               []string
	process             *exec.Cmd
	// admin is connected to this member alone. It steers the test, and its errors don't count.
	admin *clientv3.Client
}

func startCluster(t *testing.T) []*member {
	program := os.Getenv("QUORATE_PROGRAM")
	if program == "" {
		t.Fatal("QUORATE_PROGRAM names no server binary")
	}
	directory := t.TempDir()
	var members []*member
	var peers []string
	for number := range 3 {
		name := fmt.Sprint("m", number)
		endpoint := fmt.Sprint("127.0.0.1:", 22379+10*number)
		peerURL := fmt.Sprint("http://127.0.0.1:", 22380+10*number)
		data := filepath.Join(directory, name)
		peers = append(peers, name+"="+peerURL)
		members = append(members, &member{name: name, endpoint: endpoint, log: data + ".log", words: []string{
			program, "--name", name, "--data-dir", data,
			"--listen-client-urls", "http://" + endpoint, "--advertise-client-urls", "http://" + endpoint,
			"--listen-peer-urls", peerURL, "--initial-advertise-peer-urls", peerURL,
		}})
	}
	// The default waits a second before it connects again.
	reconnectSoon := grpc.WithConnectParams(grpc.ConnectParams{
		Backoff: backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1, MaxDelay: 50 * time.Millisecond}, MinConnectTimeout: stepTimeout,
	})
	for _, m := range members {
		m.words = append(m.words, "--initial-cluster", strings.Join(peers, ","))
		m.start(t)
		t.Cleanup(func() { m.close(t) })
		m.admin = connect(t, []string{m.endpoint}, reconnectSoon)
	}
	for _, m := range members {
		m.awaitReady(t)
	}
	return members
}

func connect(t *testing.T, endpoints []string, option grpc.DialOption) *clientv3.Client {
	client, err := clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop(), DialOptions: []grpc.DialOption{option}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}

func (m *member) start(t *testing.T) {
	log, err := os.OpenFile(m.log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	process := exec.Command(m.words[0], m.words[1:]...)
	process.Stdout, process.Stderr = log, log
	// The member also ends if the test crashes or is interrupted.
	process.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := process.Start(); err != nil {
		t.Fatal(err)
	}
	m.process = process
}

// kill sends SIGKILL and waits for the end. The errors only say that the process was killed or had ended before.
func (m *member) kill() {
	_ = m.process.Process.Kill()
	_ = m.process.Wait()
}

func (m *member) close(t *testing.T) {
	m.kill()
	if log, err := os.ReadFile(m.log); err == nil && t.Failed() {
		t.Logf("the end of the log of %s:\n%s", m.name, log[max(0, len(log)-4000):])
	}
}

func (m *member) awaitReady(t *testing.T) {
	eventually(t, m.name+" serves linearizable reads", func(ctx context.Context) bool {
		_, err := m.admin.Get(ctx, "ready")
		return err == nil
	})
}

// makeLeader returns as soon as the member reports that it leads.
func (m *member) makeLeader(t *testing.T, members []*member) {
	eventually(t, m.name+" leads", func(ctx context.Context) bool {
		status, err := m.admin.Status(ctx, m.endpoint)
		if err != nil {
			return false
		}
		if status.Leader == status.Header.MemberId {
			return true
		}
		for _, other := range members {
			// Only the leader accepts this call. The next round sees the result.
			_, _ = other.admin.MoveLeader(ctx, status.Header.MemberId)
		}
		return false
	})
}

func eventually(t *testing.T, what string, isTrue func(context.Context) bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), stepTimeout)
	defer cancel()
	for !isTrue(ctx) {
		select {
		case <-ctx.Done():
			t.Fatalf("not within %v: %s", stepTimeout, what)
		case <-time.After(10 * time.Millisecond):
		}
	}
}
