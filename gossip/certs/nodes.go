package certs

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
)

// ErrNoNode is why a certificate of the cluster's CA can't act as a node.
var ErrNoNode = errors.New("not a node certificate")

// ErrUnnamed is why a certificate of a CA that others may use too can't act as a node without tls_node_names.
var ErrUnnamed = errors.New("its CA is not from nodedb cert and may sign for others too, so it admits only the nodes " +
	"that are named: set tls_node_names to the names in the nodes' certificates")

// commonName begins a pattern for the subject's common name. Other patterns match only subject alternative names,
// because a CA that restricts those may sign any common name.
const commonName = "CN="

// nodeNames matches the names that may act as nodes. It is empty without tls_node_names.
type nodeNames []*regexp.Regexp

// compileNames reads patterns in which * stands for any characters but dots, colons, slashes and equal signs.
func compileNames(patterns []string) (names nodeNames) {
	for _, p := range patterns {
		if ip, err := netip.ParseAddr(p); err == nil {
			p = ip.Unmap().String()
		}
		expression := strings.ReplaceAll(regexp.QuoteMeta(strings.ToValidUTF8(p, "?")), `\*`, `[^.:/=]*`)
		if !strings.ContainsAny(p, "/=") { // host names ignore case
			expression = "(?i)" + expression
		}
		names = append(names, regexp.MustCompile("^"+expression+"$"))
	}
	return names
}

// namesOf returns a certificate's names as patterns would spell them.
func namesOf(c *x509.Certificate) []string {
	names := slices.Clone(c.DNSNames)
	for _, ip := range c.IPAddresses {
		names = append(names, ip.String())
	}
	for _, uri := range c.URIs {
		names = append(names, uri.String())
	}
	if c.Subject.CommonName != "" {
		names = append(names, commonName+c.Subject.CommonName)
	}
	return names
}

// checkUsages checks that a certificate is for both ends of a connection.
func (n nodeNames) checkUsages(c *x509.Certificate) error {
	switch unrestricted := len(c.ExtKeyUsage)+len(c.UnknownExtKeyUsage) == 0; {
	case unrestricted && len(n) == 0:
		return fmt.Errorf("%w: it has no extended key usage, so nothing tells it from a client certificate; "+
			"issue it with serverAuth and clientAuth, or list its name in tls_node_names", ErrNoNode)
	case unrestricted:
	case !hasUsage(c, x509.ExtKeyUsageServerAuth):
		return fmt.Errorf("%w: it is a client certificate; a node requires the extended key usages serverAuth "+
			"and clientAuth", ErrNoNode)
	case !hasUsage(c, x509.ExtKeyUsageClientAuth) && !hasUsage(c, x509.ExtKeyUsageAny):
		return fmt.Errorf("%w: it is valid only for servers, and a node is also a client of other nodes; "+
			"issue it with the extended key usages serverAuth and clientAuth", ErrNoNode)
	}
	return nil
}

func hasUsage(c *x509.Certificate, usage x509.ExtKeyUsage) bool {
	return slices.Contains(c.ExtKeyUsage, usage)
}

// verifyNode is the one rule for who may act as a node. It applies to both ends of a connection, and to the node's own
// certificate. The address is not checked, because addresses change; package rpc checks the host id.
func (l *loaded) verifyNode(chain []*x509.Certificate) error {
	if len(chain) == 0 {
		return ErrNoNode
	}
	if err := l.names.checkUsages(chain[0]); err != nil {
		return err
	}
	return l.verifyNamed(chain, x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth)
}

// verifyNamed checks that a certificate is valid for all usages, and is either named or from a CA of nodedb cert.
func (l *loaded) verifyNamed(chain []*x509.Certificate, usages ...x509.ExtKeyUsage) error {
	names := namesOf(chain[0])
	matches := func(pattern *regexp.Regexp) bool { return slices.ContainsFunc(names, pattern.MatchString) }
	named := slices.ContainsFunc(l.names, matches)
	if len(l.names) > 0 && !named {
		return fmt.Errorf("%w: tls_node_names allows none of its names %q", ErrNoNode, names)
	}
	own := true
	for _, usage := range usages { // Verify would be content with one of several
		chains, err := chain[0].Verify(l.verifyOptions(chain, usage))
		if err != nil {
			return fmt.Errorf("verifying it against tls_ca: %w", err)
		}
		own = own && anyOwn(chains)
	}
	if !named && !own {
		return fmt.Errorf("%w, such as %q", ErrUnnamed, names)
	}
	return nil
}

func (l *loaded) verifyOptions(chain []*x509.Certificate, usage x509.ExtKeyUsage) x509.VerifyOptions {
	o := x509.VerifyOptions{Roots: l.authorities, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{usage}}
	for _, intermediate := range chain[1:] {
		o.Intermediates.AddCert(intermediate)
	}
	return o
}
