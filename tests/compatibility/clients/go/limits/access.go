package main

import (
	"crypto/tls"
	"crypto/x509"
	"flag"
	"os"
	"strings"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// access is how clients reach the cluster. They present a certificate, whose common name is their user.
type access struct {
	endpoints []string
	settings  *tls.Config
	// The handshakes in which a member has asked for the certificate.
	handshakes atomic.Int64
}

// parseFlags adds the flags that all commands share, and parses the arguments.
func parseFlags(flags *flag.FlagSet, arguments []string) *access {
	urls := flags.String("endpoints", "", "client URLs, separated by commas")
	ca := flags.String("cacert", "", "file with the CA of the members")
	cert := flags.String("cert", "", "file with the certificate of the clients")
	key := flags.String("key", "", "file with its key")
	check(flags.Parse(arguments))

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(*ca)))
	pair := must(tls.LoadX509KeyPair(*cert, *key))
	a := &access{endpoints: strings.Split(*urls, ",")}
	a.settings = &tls.Config{RootCAs: roots, GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		a.handshakes.Add(1)
		return &pair, nil
	}}
	return a
}

func (a *access) config(endpoints ...string) clientv3.Config {
	return clientv3.Config{Endpoints: endpoints, TLS: a.settings, DialTimeout: preparationTimeout, Logger: zap.NewNop()}
}

func (a *access) connect(endpoints ...string) *clientv3.Client {
	return must(clientv3.New(a.config(endpoints...)))
}
