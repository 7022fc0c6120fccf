// Package embed stands in for etcd's package of this name, as far as Kubernetes' tests use it. It runs the program `etcd` of PATH.
// So those tests need no change, and they can't pass against a server in their own process.
package embed

import (
	"bytes"
	"fmt"
	"net/http"
	"net/url"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
)

const pollInterval = 5 * time.Millisecond

// Config has the settings that the tests change. A test that needs another one does not compile.
type Config struct {
	Name, Dir, InitialCluster             string
	ListenPeerUrls, AdvertisePeerUrls     []url.URL
	ListenClientUrls, AdvertiseClientUrls []url.URL
	ClientTLSInfo                         transport.TLSInfo
	QuotaBackendBytes                     int64
	WatchProgressNotifyInterval           time.Duration
	UnsafeNoFsync                         bool
	// ZapLoggerBuilder is ignored: the server's log is shown if it fails.
	ZapLoggerBuilder any
}

func NewConfig() *Config { return &Config{Name: "default"} }

func NewZapLoggerBuilder(logger any) any { return logger }

func (c *Config) InitialClusterFromName(name string) string {
	return name + "=" + c.AdvertisePeerUrls[0].String()
}

func (c *Config) flags() []string {
	flags := []string{
		"--name=" + c.Name,
		"--data-dir=" + c.Dir,
		"--initial-cluster=" + c.InitialCluster,
		"--listen-peer-urls=" + strings.Join(texts(c.ListenPeerUrls), ","),
		"--initial-advertise-peer-urls=" + strings.Join(texts(c.AdvertisePeerUrls), ","),
		"--listen-client-urls=" + strings.Join(texts(c.ListenClientUrls), ","),
		"--advertise-client-urls=" + strings.Join(texts(c.AdvertiseClientUrls), ","),
		"--cert-file=" + c.ClientTLSInfo.CertFile,
		"--key-file=" + c.ClientTLSInfo.KeyFile,
		"--trusted-ca-file=" + c.ClientTLSInfo.TrustedCAFile,
		fmt.Sprint("--quota-backend-bytes=", c.QuotaBackendBytes),
		fmt.Sprint("--unsafe-no-fsync=", c.UnsafeNoFsync),
		"--log-level=error",
	}
	if c.WatchProgressNotifyInterval > 0 {
		flags = append(flags, fmt.Sprint("--watch-progress-notify-interval=", c.WatchProgressNotifyInterval))
	}
	return flags
}

func texts(urls []url.URL) []string {
	var result []string
	for _, each := range urls {
		result = append(result, each.String())
	}
	return result
}

// Etcd is a running server. One type plays the parts of etcd's Etcd, its Server and its Cluster.
type Etcd struct {
	Server     *Etcd
	clientURLs []url.URL
	process    *exec.Cmd
	ready      chan struct{}
	stopping   chan struct{}
	ended      chan struct{}
	failure    chan error
}

func StartEtcd(config *Config) (*Etcd, error) {
	security, err := config.ClientTLSInfo.ClientConfig()
	if err != nil {
		return nil, err
	}
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: security, DisableKeepAlives: true}}
	var log bytes.Buffer
	e := &Etcd{
		clientURLs: config.AdvertiseClientUrls,
		process:    exec.Command("etcd", config.flags()...),
		ready:      make(chan struct{}),
		stopping:   make(chan struct{}),
		ended:      make(chan struct{}),
		failure:    make(chan error, 1),
	}
	e.Server, e.process.Stderr = e, &log
	if err := e.process.Start(); err != nil {
		return nil, err
	}
	go func() {
		status := e.process.Wait()
		select {
		case <-e.stopping:
		default:
			e.failure <- fmt.Errorf("the server has ended by itself (%v):\n%s", status, &log)
		}
		close(e.failure)
		close(e.ended)
	}()
	for !isHealthy(client, e.clientURLs[0]) {
		select {
		case err := <-e.failure:
			return nil, err
		case <-time.After(pollInterval):
		}
	}
	close(e.ready)
	return e, nil
}

func isHealthy(client *http.Client, server url.URL) bool {
	response, err := client.Get(server.String() + "/health")
	return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
}

func (e *Etcd) ReadyNotify() <-chan struct{} { return e.ready }

func (e *Etcd) Err() <-chan error { return e.failure }

func (e *Etcd) Cluster() *Etcd { return e }

func (e *Etcd) ClientURLs() []string { return texts(e.clientURLs) }

func (e *Etcd) Stop() { _ = e.process.Process.Signal(syscall.SIGTERM) }

func (e *Etcd) Close() {
	close(e.stopping)
	e.Stop()
	<-e.ended
}
