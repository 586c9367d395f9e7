package certs

import (
	"crypto/x509"
	"time"
)

// Expiry returns when the certificate in use expires, and when the first of the CA certificates that it depends on does.
// A time is zero if there is no such certificate. CAs in the file that did not sign the certificate are ignored: during
// a rotation, the file also holds the old CA.
func (k *Keeper) Expiry() (own, authority time.Time) {
	l := k.current()
	leaf := l.cert.Leaf
	if leaf == nil {
		return own, authority
	}
	if l.authorities == nil {
		return leaf.NotAfter, authority
	}
	options := x509.VerifyOptions{
		Roots: l.authorities, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	}
	for _, der := range l.cert.Certificate[1:] {
		if intermediate, err := x509.ParseCertificate(der); err == nil {
			options.Intermediates.AddCert(intermediate)
		}
	}
	chains, err := leaf.Verify(options)
	if err != nil { // a certificate may have expired already: find the chain as it was at first
		options.CurrentTime = leaf.NotBefore
		chains, _ = leaf.Verify(options) // without a chain, the CA's expiry is unknown
	}
	for _, chain := range chains { // any one chain is enough, so the one that lasts longest counts
		end := chain[len(chain)-1].NotAfter
		for _, ca := range chain[1:] {
			if ca.NotAfter.Before(end) {
				end = ca.NotAfter
			}
		}
		if end.After(authority) {
			authority = end
		}
	}
	return leaf.NotAfter, authority
}
