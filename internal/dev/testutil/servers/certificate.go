package servers

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// Certificate is a TLS certificate for 127.0.0.1, valid for servers and clients, with its own CA.
type Certificate struct {
	// The PEM files. BundleFile holds both the key and the certificate.
	CAFile, CertFile, KeyFile, BundleFile string
	// Roots contains only the CA.
	Roots *x509.CertPool
	// Pair is the parsed certificate and key.
	Pair tls.Certificate
}

// NewCertificate generates a certificate and writes its files to dir.
func NewCertificate(dir string) (*Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader) // tests need no separate key for the CA
	if err != nil {
		return nil, err
	}
	from := time.Now().Add(-time.Hour)
	until := time.Now().Add(24 * time.Hour)
	ca := &x509.Certificate{
		Subject: pkix.Name{CommonName: "ackafter test CA"}, NotBefore: from, NotAfter: until,
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	leaf := &x509.Certificate{
		Subject: pkix.Name{CommonName: "ackafter test"}, NotBefore: from, NotAfter: until,
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, KeyUsage: x509.KeyUsageDigitalSignature,
	}
	caDER, caErr := x509.CreateCertificate(rand.Reader, ca, ca, key.Public(), key)
	leafDER, leafErr := x509.CreateCertificate(rand.Reader, leaf, ca, key.Public(), key)
	keyDER, keyErr := x509.MarshalPKCS8PrivateKey(key)
	if err := errors.Join(caErr, leafErr, keyErr); err != nil {
		return nil, err
	}
	caPEM := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: caDER})
	leafPEM := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: leafDER})
	keyPEM := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER})
	c := &Certificate{
		CAFile: filepath.Join(dir, "ca.pem"), CertFile: filepath.Join(dir, "cert.pem"),
		KeyFile: filepath.Join(dir, "key.pem"), BundleFile: filepath.Join(dir, "bundle.pem"),
		Roots: x509.NewCertPool(), Pair: tls.Certificate{Certificate: [][]byte{leafDER}, PrivateKey: key},
	}
	c.Roots.AppendCertsFromPEM(caPEM)
	return c, errors.Join(
		os.WriteFile(c.CAFile, caPEM, 0o600), os.WriteFile(c.CertFile, leafPEM, 0o600),
		os.WriteFile(c.KeyFile, keyPEM, 0o600), os.WriteFile(c.BundleFile, slices.Concat(keyPEM, leafPEM), 0o600))
}
