package certs

import (
	"crypto/x509"
	"slices"
	"time"
)

// A certificate expires soon in the last tenth of its life, but at most 30 days before the end. Tools that renew
// certificates have done so by then.
const (
	warnShare   = 10
	longestWarn = 30 * 24 * time.Hour
)

// ExpiresSoon reports whether a certificate with this period of validity is overdue for renewal, or has expired.
func ExpiresSoon(notBefore, notAfter time.Time) bool {
	return time.Until(notAfter) < min(notAfter.Sub(notBefore)/warnShare, longestWarn)
}

// InUse returns the certificate in use, and the first of the CA certificates that it depends on to expire. Each is nil
// if there is none. CAs in the file that did not sign the certificate are ignored: during a rotation, the file also
// holds the old CA.
func (k *Keeper) InUse() (own, authority *x509.Certificate) {
	l := k.current()
	if l.cert.Leaf == nil || l.authorities == nil {
		return l.cert.Leaf, nil
	}
	own, options := l.cert.Leaf, l.verifyOptions(l.chain, x509.ExtKeyUsageAny)
	chains, err := own.Verify(options)
	if err != nil { // a certificate may have expired already: find the chain as it was at first
		options.CurrentTime = own.NotBefore
		chains, _ = own.Verify(options) // without a chain, the CA's expiry is unknown
	}
	for _, chain := range chains { // any one chain is enough, so the one that lasts longest counts
		first := slices.MinFunc(chain[min(1, len(chain)-1):], func(a, b *x509.Certificate) int {
			return a.NotAfter.Compare(b.NotAfter)
		})
		if authority == nil || first.NotAfter.After(authority.NotAfter) {
			authority = first
		}
	}
	return own, authority
}

// warnOfExpiry logs once for each certificate. REQUIRES: mu is held.
func (k *Keeper) warnOfExpiry() {
	if leaf := k.now.cert.Leaf; leaf != nil && !k.warned && ExpiresSoon(leaf.NotBefore, leaf.NotAfter) {
		k.warned = true
		k.logger.Warn("the certificate expires soon, or has expired", "file", k.files.name(), "end", leaf.NotAfter)
	}
}
