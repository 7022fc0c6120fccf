// Uses Go's library for both ends of a connection, and prints the key exchange that was negotiated.
//
//	algorithms make DIR KIND               writes ca.pem, cert.pem, key.pem, and crl.pem, which revokes cert.pem
//	algorithms call DIR ADDRESS [GROUP]    requests /version, and offers only GROUP if it is given
//	algorithms serve DIR ADDRESS           accepts one connection
package main

import (
	"bufio"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/mldsa"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"log"
	"math/big"
	"net"
	"net/http"
	"os"
	"time"
)

var groups = map[string]tls.CurveID{
	"X25519MLKEM768":     tls.X25519MLKEM768,
	"SecP256r1MLKEM768":  tls.SecP256r1MLKEM768,
	"SecP384r1MLKEM1024": tls.SecP384r1MLKEM1024,
	"X25519":             tls.X25519,
	"CurveP256":          tls.CurveP256,
	"CurveP384":          tls.CurveP384,
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func main() {
	check(os.Chdir(os.Args[2]))
	switch os.Args[1] {
	case "make":
		makeFiles(os.Args[3])
	case "call":
		call(os.Args[3], os.Args[4:])
	case "serve":
		serve(os.Args[3])
	default:
		log.Fatalf("unknown command %s", os.Args[1])
	}
}

func newKey(kind string) crypto.Signer {
	switch kind {
	case "ML-DSA-44":
		return must(mldsa.GenerateKey(mldsa.MLDSA44()))
	case "ML-DSA-65":
		return must(mldsa.GenerateKey(mldsa.MLDSA65()))
	case "ML-DSA-87":
		return must(mldsa.GenerateKey(mldsa.MLDSA87()))
	case "P-256":
		return must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	case "P-384":
		return must(ecdsa.GenerateKey(elliptic.P384(), rand.Reader))
	case "P-521":
		return must(ecdsa.GenerateKey(elliptic.P521(), rand.Reader))
	case "RSA-2048":
		return must(rsa.GenerateKey(rand.Reader, 2048))
	}
	log.Fatalf("unknown kind of key %s", kind)
	return nil
}

func write(name, label string, der []byte) {
	check(os.WriteFile(name, pem.EncodeToMemory(&pem.Block{Type: label, Bytes: der}), 0o600))
}

func makeFiles(kind string) {
	start, end := time.Now().Add(-time.Hour), time.Now().AddDate(1, 0, 0)
	caKey, key := newKey(kind), newKey(kind)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "ca"}, NotBefore: start, NotAfter: end,
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	ca := must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, template, template, caKey.Public(), caKey))))
	leaf := &x509.Certificate{
		SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: "leaf"}, NotBefore: start, NotAfter: end,
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	revoked := &x509.RevocationList{
		Number: big.NewInt(1), ThisUpdate: start, NextUpdate: end,
		RevokedCertificateEntries: []x509.RevocationListEntry{{SerialNumber: leaf.SerialNumber, RevocationTime: start}},
	}
	write("ca.pem", "CERTIFICATE", ca.Raw)
	write("cert.pem", "CERTIFICATE", must(x509.CreateCertificate(rand.Reader, leaf, ca, key.Public(), caKey)))
	write("key.pem", "PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(key)))
	write("crl.pem", "X509 CRL", must(x509.CreateRevocationList(rand.Reader, revoked, ca, caKey)))
}

// Both ends present the same certificate, and verify that of the other.
func configuration() *tls.Config {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile("ca.pem")))
	own := []tls.Certificate{must(tls.LoadX509KeyPair("cert.pem", "key.pem"))}
	return &tls.Config{Certificates: own, RootCAs: roots, ClientCAs: roots, ClientAuth: tls.RequireAndVerifyClientCert}
}

func report(connection *tls.Conn) {
	state := connection.ConnectionState()
	if state.HelloRetryRequest {
		fmt.Print("after a retry: ")
	}
	fmt.Println(state.CurveID)
}

func call(address string, offered []string) {
	config := configuration()
	for _, name := range offered {
		config.CurvePreferences = append(config.CurvePreferences, groups[name])
	}
	connection := must(tls.Dial("tcp", address, config))
	// In TLS 1.3, only a response shows that the server has accepted the client's certificate.
	request := must(http.NewRequest("GET", "https://"+address+"/version", nil))
	check(request.Write(connection))
	if response := must(http.ReadResponse(bufio.NewReader(connection), request)); response.StatusCode != http.StatusOK {
		log.Fatal(response.Status)
	}
	report(connection)
}

func serve(address string) {
	listener := must(tls.Listen("tcp", address, configuration()))
	fmt.Println("listening")
	connection := must(listener.Accept()).(*tls.Conn)
	check(connection.Handshake())
	report(connection)
}
