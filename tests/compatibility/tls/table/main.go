// Generates valid and invalid certificates, and prints whether Go's library accepts each.
//
//	table make DIR     writes certificates and the list of cases
//	table verify DIR   prints a verdict for each case of DIR/cases
//
// A case is a line: name, purpose (server or client), host (or -), file of roots, file of the presented chain, leaf first.
package main

import (
	"bufio"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/mldsa"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"
)

func must[T any](value T, err error) T {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	return value
}

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "table make|verify DIR")
		os.Exit(2)
	}
	switch os.Args[1] {
	case "make":
		makeAll(os.Args[2])
	case "verify":
		verifyAll(os.Args[2])
	}
}

// A certificate with its key.
type pair struct {
	cert *x509.Certificate
	key  crypto.Signer
}

var serial int64

func p256() crypto.Signer { return must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)) }

func leaf(change ...func(*x509.Certificate)) *x509.Certificate {
	t := &x509.Certificate{
		Subject:     pkix.Name{CommonName: "leaf"},
		DNSNames:    []string{"host.example"},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, c := range change {
		c(t)
	}
	return t
}

func authority(name string, change ...func(*x509.Certificate)) *x509.Certificate {
	t := &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	for _, c := range change {
		c(t)
	}
	return t
}

func issue(t *x509.Certificate, by *pair, key crypto.Signer) *pair {
	serial++
	if t.SerialNumber == nil {
		t.SerialNumber = big.NewInt(serial)
	}
	if t.NotBefore.IsZero() {
		t.NotBefore = time.Now().Add(-time.Hour)
	}
	if t.NotAfter.IsZero() {
		t.NotAfter = time.Now().Add(24 * time.Hour)
	}
	parent, signer := t, key
	if by != nil {
		parent, signer = by.cert, by.key
	}
	der := must(x509.CreateCertificate(rand.Reader, t, parent, key.Public(), signer))
	return &pair{must(x509.ParseCertificate(der)), key}
}

func write(path string, pairs ...*pair) {
	file := must(os.Create(path))
	defer file.Close()
	for _, p := range pairs {
		pem.Encode(file, &pem.Block{Type: "CERTIFICATE", Bytes: p.cert.Raw})
	}
}

func makeAll(dir string) {
	list := must(os.Create(filepath.Join(dir, "cases")))
	defer list.Close()
	add := func(name, purpose, host string, roots []*pair, shown ...*pair) {
		write(filepath.Join(dir, name+".roots"), roots...)
		write(filepath.Join(dir, name+".shown"), shown...)
		fmt.Fprintf(list, "%s %s %s %s.roots %s.shown\n", name, purpose, host, name, name)
	}
	root := issue(authority("root"), nil, p256())
	other := issue(authority("other"), nil, p256())
	twin := issue(authority("root"), nil, p256())
	between := issue(authority("between"), root, p256())
	one := func(p *pair) []*pair { return []*pair{p} }
	simple := func(name, host string, change ...func(*x509.Certificate)) {
		add(name, "server", host, one(root), issue(leaf(change...), root, p256()))
	}

	simple("plain", "host.example")
	simple("wrong-host", "other.example")
	simple("host-in-capitals", "HOST.Example")
	simple("host-with-dot", "host.example.")
	simple("name-in-capitals", "host.example", func(t *x509.Certificate) { t.DNSNames = []string{"HOST.EXAMPLE"} })
	simple("name-with-dot", "host.example", func(t *x509.Certificate) { t.DNSNames = []string{"host.example."} })
	simple("wildcard", "a.example", func(t *x509.Certificate) { t.DNSNames = []string{"*.example"} })
	simple("wildcard-two-labels", "a.b.example", func(t *x509.Certificate) { t.DNSNames = []string{"*.example"} })
	simple("wildcard-itself", "example", func(t *x509.Certificate) { t.DNSNames = []string{"*.example"} })
	simple("wildcard-inside", "a.b.example", func(t *x509.Certificate) { t.DNSNames = []string{"a.*.example"} })
	simple("wildcard-part", "foo.example", func(t *x509.Certificate) { t.DNSNames = []string{"f*.example"} })
	simple("wildcard-alone", "example", func(t *x509.Certificate) { t.DNSNames = []string{"*"} })
	simple("underscore", "my_host", func(t *x509.Certificate) { t.DNSNames = []string{"my_host"} })
	simple("address", "127.0.0.1", func(t *x509.Certificate) { t.IPAddresses = []net.IP{net.ParseIP("127.0.0.1").To4()} })
	simple("address-6", "[::1]", func(t *x509.Certificate) { t.IPAddresses = []net.IP{net.ParseIP("::1")} })
	simple("address-wrong", "127.0.0.2", func(t *x509.Certificate) { t.IPAddresses = []net.IP{net.ParseIP("127.0.0.1").To4()} })
	simple("address-as-name", "127.0.0.1", func(t *x509.Certificate) { t.DNSNames = []string{"127.0.0.1"} })
	simple("address-mapped", "::ffff:127.0.0.1", func(t *x509.Certificate) { t.IPAddresses = []net.IP{net.ParseIP("127.0.0.1").To4()} })
	simple("common-name-alone", "leaf", func(t *x509.Certificate) { t.DNSNames = nil })
	simple("no-host-asked-no-names", "-", func(t *x509.Certificate) { t.DNSNames = nil })
	simple("expired", "host.example", func(t *x509.Certificate) { t.NotBefore, t.NotAfter = time.Now().Add(-2*time.Hour), time.Now().Add(-time.Hour) })
	simple("not-yet", "host.example", func(t *x509.Certificate) { t.NotBefore = time.Now().Add(time.Hour) })
	simple("far-future", "host.example", func(t *x509.Certificate) { t.NotAfter = time.Date(2099, 1, 1, 0, 0, 0, 0, time.UTC) })
	simple("leaf-is-authority", "host.example", func(t *x509.Certificate) {
		t.IsCA, t.BasicConstraintsValid, t.KeyUsage = true, true, x509.KeyUsageCertSign|x509.KeyUsageDigitalSignature
	})
	simple("no-usage", "host.example", func(t *x509.Certificate) { t.ExtKeyUsage = nil })
	simple("any-usage", "host.example", func(t *x509.Certificate) { t.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageAny} })
	simple("only-client", "host.example", func(t *x509.Certificate) { t.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth} })
	simple("only-signing-code", "host.example", func(t *x509.Certificate) { t.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageCodeSigning} })
	simple("key-usage-none-of-tls", "host.example", func(t *x509.Certificate) { t.KeyUsage = x509.KeyUsageCRLSign })
	simple("critical-unknown", "host.example", func(t *x509.Certificate) {
		t.ExtraExtensions = []pkix.Extension{{Id: asn1.ObjectIdentifier{1, 2, 3, 4}, Critical: true, Value: []byte{5, 0}}}
	})
	simple("uncritical-unknown", "host.example", func(t *x509.Certificate) {
		t.ExtraExtensions = []pkix.Extension{{Id: asn1.ObjectIdentifier{1, 2, 3, 4}, Value: []byte{5, 0}}}
	})
	simple("policies", "host.example", func(t *x509.Certificate) { t.PolicyIdentifiers = []asn1.ObjectIdentifier{{1, 2, 3}} })
	simple("email-and-uri", "host.example", func(t *x509.Certificate) {
		t.EmailAddresses, t.URIs = []string{"a@b.c"}, []*url.URL{must(url.Parse("spiffe://a/b"))}
	})
	simple("large-serial", "host.example", func(t *x509.Certificate) { t.SerialNumber = new(big.Int).Lsh(big.NewInt(1), 158) })
	simple("empty-subject", "host.example", func(t *x509.Certificate) { t.Subject = pkix.Name{} })

	for _, purpose := range []string{"server", "client"} {
		for name, usage := range map[string]x509.ExtKeyUsage{"server": x509.ExtKeyUsageServerAuth, "client": x509.ExtKeyUsageClientAuth} {
			shown := issue(leaf(func(t *x509.Certificate) { t.ExtKeyUsage = []x509.ExtKeyUsage{usage} }), root, p256())
			add("as-"+purpose+"-with-"+name, purpose, "-", one(root), shown)
		}
	}
	below := issue(leaf(), between, p256())
	add("chain", "server", "host.example", one(root), below, between)
	add("chain-without-between", "server", "host.example", one(root), below)
	add("chain-in-roots", "server", "host.example", one(between), below)
	add("chain-shuffled", "server", "host.example", one(root), below, other, between, root)
	add("unknown-authority", "server", "host.example", one(other), issue(leaf(), root, p256()))
	add("same-name-other-key", "server", "host.example", one(twin), issue(leaf(), root, p256()))
	add("same-name-both", "server", "host.example", []*pair{twin, root}, issue(leaf(), root, p256()))
	add("leaf-among-roots", "server", "host.example", []*pair{below}, below)
	self := issue(leaf(), nil, p256())
	add("self-signed-trusted", "server", "host.example", one(self), self)
	add("self-signed-unknown", "server", "host.example", one(root), self)
	selfAuthority := issue(leaf(func(t *x509.Certificate) { t.IsCA, t.BasicConstraintsValid = true, true }), nil, p256())
	add("self-signed-authority", "server", "host.example", one(selfAuthority), selfAuthority)

	bad := func(name string, t *x509.Certificate) {
		by := issue(t, root, p256())
		add(name, "server", "host.example", one(root), issue(leaf(), by, p256()), by)
	}
	bad("between-is-no-authority", leaf())
	bad("between-says-no-authority", authority("between", func(t *x509.Certificate) { t.IsCA = false }))
	bad("between-may-not-sign", authority("between", func(t *x509.Certificate) { t.KeyUsage = x509.KeyUsageDigitalSignature }))
	bad("between-without-key-usage", authority("between", func(t *x509.Certificate) { t.KeyUsage = 0 }))
	bad("between-expired", authority("between", func(t *x509.Certificate) { t.NotBefore, t.NotAfter = time.Now().Add(-2*time.Hour), time.Now().Add(-time.Hour) }))
	bad("between-only-client", authority("between", func(t *x509.Certificate) { t.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth} }))
	bad("between-any-usage", authority("between", func(t *x509.Certificate) { t.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageAny} }))
	bad("between-critical-unknown", authority("between", func(t *x509.Certificate) {
		t.ExtraExtensions = []pkix.Extension{{Id: asn1.ObjectIdentifier{1, 2, 3, 4}, Critical: true, Value: []byte{5, 0}}}
	}))
	expiredRoot := issue(authority("expired", func(t *x509.Certificate) { t.NotBefore, t.NotAfter = time.Now().Add(-2*time.Hour), time.Now().Add(-time.Hour) }), nil, p256())
	add("root-expired", "server", "host.example", one(expiredRoot), issue(leaf(), expiredRoot, p256()))
	noAuthority := issue(leaf(func(t *x509.Certificate) { t.Subject.CommonName = "no authority" }), nil, p256())
	add("root-is-no-authority", "server", "host.example", one(noAuthority), issue(leaf(), noAuthority, p256()))

	short := issue(authority("short", func(t *x509.Certificate) { t.MaxPathLenZero = true }), nil, p256())
	shortBetween := issue(authority("below short"), short, p256())
	add("path-len-kept", "server", "host.example", one(short), issue(leaf(), short, p256()))
	add("path-len-exceeded", "server", "host.example", one(short), issue(leaf(), shortBetween, p256()), shortBetween)

	constrained := func(name, host string, rule func(*x509.Certificate), change func(*x509.Certificate)) {
		by := issue(authority("constrained", func(t *x509.Certificate) { t.PermittedDNSDomainsCritical = true; rule(t) }), root, p256())
		add("constraint-"+name, "server", host, one(root), issue(leaf(change), by, p256()), by)
	}
	dns := func(names ...string) func(*x509.Certificate) { return func(t *x509.Certificate) { t.DNSNames = names } }
	permit := func(names ...string) func(*x509.Certificate) { return func(t *x509.Certificate) { t.PermittedDNSDomains = names } }
	exclude := func(names ...string) func(*x509.Certificate) { return func(t *x509.Certificate) { t.ExcludedDNSDomains = names } }
	network := func(text string) *net.IPNet { _, n, err := net.ParseCIDR(text); return must(n, err) }
	constrained("permitted", "a.example", permit("example"), dns("a.example"))
	constrained("permitted-itself", "example", permit("example"), dns("example"))
	constrained("permitted-dotted", "a.example", permit(".example"), dns("a.example"))
	constrained("permitted-dotted-itself", "example", permit(".example"), dns("example"))
	constrained("not-permitted", "a.other", permit("example"), dns("a.other"))
	constrained("part-of-label", "a.myexample", permit("example"), dns("a.myexample"))
	constrained("one-of-two", "a.example", permit("example"), dns("a.example", "b.other"))
	constrained("excluded", "a.example", exclude("example"), dns("a.example"))
	constrained("excluded-other", "a.example", exclude("other"), dns("a.example"))
	constrained("no-names", "-", permit("example"), dns())
	constrained("address", "10.1.2.3", func(t *x509.Certificate) { t.PermittedIPRanges = []*net.IPNet{network("10.0.0.0/8")} },
		func(t *x509.Certificate) { t.DNSNames, t.IPAddresses = nil, []net.IP{net.IPv4(10, 1, 2, 3)} })
	constrained("address-outside", "11.1.2.3", func(t *x509.Certificate) { t.PermittedIPRanges = []*net.IPNet{network("10.0.0.0/8")} },
		func(t *x509.Certificate) { t.DNSNames, t.IPAddresses = nil, []net.IP{net.IPv4(11, 1, 2, 3)} })
	constrained("address-excluded", "10.1.2.3", func(t *x509.Certificate) { t.ExcludedIPRanges = []*net.IPNet{network("10.0.0.0/8")} },
		func(t *x509.Certificate) { t.DNSNames, t.IPAddresses = nil, []net.IP{net.IPv4(10, 1, 2, 3)} })
	constrained("email", "a.example", func(t *x509.Certificate) { t.PermittedEmailAddresses = []string{"example"} },
		func(t *x509.Certificate) { t.DNSNames, t.EmailAddresses = []string{"a.example"}, []string{"a@example"} })
	constrained("email-outside", "a.example", func(t *x509.Certificate) { t.PermittedEmailAddresses = []string{"example"} },
		func(t *x509.Certificate) { t.DNSNames, t.EmailAddresses = []string{"a.example"}, []string{"a@other"} })
	constrained("uri", "a.example", func(t *x509.Certificate) { t.PermittedURIDomains = []string{"example"} },
		func(t *x509.Certificate) { t.DNSNames, t.URIs = []string{"a.example"}, []*url.URL{must(url.Parse("https://example/x"))} })
	constrained("uri-outside", "a.example", func(t *x509.Certificate) { t.PermittedURIDomains = []string{"example"} },
		func(t *x509.Certificate) { t.DNSNames, t.URIs = []string{"a.example"}, []*url.URL{must(url.Parse("https://other/x"))} })

	_, ed, err := ed25519.GenerateKey(rand.Reader)
	keys := map[string]crypto.Signer{
		"rsa-2048": must(rsa.GenerateKey(rand.Reader, 2048)), "rsa-3072": must(rsa.GenerateKey(rand.Reader, 3072)),
		"rsa-1024": must(rsa.GenerateKey(rand.Reader, 1024)), "ed25519": must(ed, err),
		"p224": must(ecdsa.GenerateKey(elliptic.P224(), rand.Reader)), "p384": must(ecdsa.GenerateKey(elliptic.P384(), rand.Reader)),
		"p521": must(ecdsa.GenerateKey(elliptic.P521(), rand.Reader)),

		"ml-dsa-44": must(mldsa.GenerateKey(mldsa.MLDSA44())),
		"ml-dsa-65": must(mldsa.GenerateKey(mldsa.MLDSA65())),
		"ml-dsa-87": must(mldsa.GenerateKey(mldsa.MLDSA87())),
	}
	for name, key := range keys {
		by := issue(authority("with "+name), nil, key)
		add("authority-"+name, "server", "host.example", one(by), issue(leaf(), by, p256()))
		add("leaf-"+name, "server", "host.example", one(root), issue(leaf(), root, key))
	}
	signed := func(name string, algorithm x509.SignatureAlgorithm, key crypto.Signer) {
		by := issue(authority("by "+name), nil, key)
		add("signed-"+name, "server", "host.example", one(by), issue(leaf(func(t *x509.Certificate) { t.SignatureAlgorithm = algorithm }), by, p256()))
	}
	signed("sha384-rsa", x509.SHA384WithRSA, keys["rsa-2048"])
	signed("sha512-rsa", x509.SHA512WithRSA, keys["rsa-2048"])
	signed("sha256-pss", x509.SHA256WithRSAPSS, keys["rsa-2048"])
	signed("sha384-pss", x509.SHA384WithRSAPSS, keys["rsa-2048"])
	signed("sha512-pss", x509.SHA512WithRSAPSS, keys["rsa-2048"])
	signed("sha384-p256", x509.ECDSAWithSHA384, p256())
	signed("sha512-p256", x509.ECDSAWithSHA512, p256())
	signed("sha256-p384", x509.ECDSAWithSHA256, keys["p384"])
	signed("sha512-p384", x509.ECDSAWithSHA512, keys["p384"])
	signed("sha384-p521", x509.ECDSAWithSHA384, keys["p521"])
	signed("sha256-p521", x509.ECDSAWithSHA256, keys["p521"])

	broken := issue(leaf(), root, p256())
	broken.cert.Raw[len(broken.cert.Raw)-1] ^= 1
	add("broken-signature", "server", "host.example", one(root), broken)
	cut := issue(leaf(), root, p256())
	cut.cert.Raw = cut.cert.Raw[:len(cut.cert.Raw)-4]
	add("cut-short", "server", "host.example", one(root), cut)
	long := issue(leaf(), root, p256())
	long.cert.Raw = append(long.cert.Raw, 0)
	add("trailing-byte", "server", "host.example", one(root), long)
	loop := issue(authority("loop"), root, p256())
	loopBack := issue(authority("root"), loop, root.key)
	add("loop", "server", "host.example", one(other), issue(leaf(), loop, p256()), loop, loopBack)
}

func certificates(path string) ([]*x509.Certificate, error) {
	var found []*x509.Certificate
	for rest := must(os.ReadFile(path)); ; {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			return found, nil
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		found = append(found, cert)
	}
}

func verdict(dir string, words []string) error {
	roots, err := certificates(filepath.Join(dir, words[3]))
	if err != nil {
		return err
	}
	shown, err := certificates(filepath.Join(dir, words[4]))
	if err != nil {
		return err
	}
	options := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool()}
	for _, cert := range roots {
		options.Roots.AddCert(cert)
	}
	for _, cert := range shown[1:] {
		options.Intermediates.AddCert(cert)
	}
	if words[1] == "client" {
		options.KeyUsages = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	}
	if _, err := shown[0].Verify(options); err != nil {
		return err
	}
	if words[2] != "-" {
		return shown[0].VerifyHostname(words[2])
	}
	return nil
}

func verifyAll(dir string) {
	lines := bufio.NewScanner(must(os.Open(filepath.Join(dir, "cases"))))
	for lines.Scan() {
		words := strings.Fields(lines.Text())
		if err := verdict(dir, words); err != nil {
			fmt.Printf("%s refused: %v\n", words[0], err)
		} else {
			fmt.Printf("%s accepted\n", words[0])
		}
	}
}
