// CoreDNS with only the plugins that the tests use. conda-forge has only a release of 2021, whose answers differ from today's.
package main

import (
	"github.com/coredns/coredns/coremain"
	_ "github.com/coredns/coredns/plugin/bind"
	_ "github.com/coredns/coredns/plugin/etcd"
)

func main() { coremain.Run() }
