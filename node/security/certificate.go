package security

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/nodedb/nodedb/gossip/certs"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/host/network"
)

// ownFolder has the CA key of a node that names no file.
func ownFolder(c *config.Config) string { return filepath.Join(c.Data, "tls") }

// inUseFolder has a copy of the node's files while it refuses changed ones.
func inUseFolder(c *config.Config) string { return filepath.Join(c.Data, "tls", "in-use") }

// releasedCertificate returns the path, without an extension, of the certificate and key that releases before 0.10.0
// wrote for a node that listens on ip.
func releasedCertificate(c *config.Config, ip netip.Addr) string {
	if ip.IsUnspecified() {
		return filepath.Join(ownFolder(c), "node")
	}
	return filepath.Join(ownFolder(c), ip.String())
}

// NodeFiles returns the files of a node with these settings. Those in DATA/tls may not exist yet.
func NodeFiles(ctx context.Context, c *config.Config) certs.Files {
	var bind netip.Addr
	if c.MakesOwnCertificate() {
		bind, _ = network.Bind(ctx, c, network.SystemLookup) // without it, the node does not run
	}
	return filesOf(c, bind)
}

func filesOf(c *config.Config, bind netip.Addr) certs.Files {
	f := certs.Files{Cert: c.TLSCert, Key: c.TLSKey, CA: c.TLSCA, CAKey: c.CAKey, NodeNames: c.TLSNodeNames}
	f.Hosts = slices.Concat(c.TLSSAN, c.HTTPNames)
	if !slices.Contains(f.Hosts, c.LocalHost()) {
		f.Hosts = append(f.Hosts, c.LocalHost())
	}
	if !c.MakesOwnCertificate() {
		return f
	}
	f.CA, f.CAKey = "", filepath.Join(ownFolder(c), certs.AuthorityKey)
	base := releasedCertificate(c, bind)
	switch released := certs.ReadCertificate(base + ".pem"); {
	case released == nil:
	case exists(f.CAKey) && certs.IsFromOwnCA(released): // an operator may have added names
		f.Hosts = append(f.Hosts, released.DNSNames...)
		for _, ip := range released.IPAddresses {
			f.Hosts = append(f.Hosts, ip.String())
		}
	default:
		f.CAKey, f.CA, f.Cert, f.Key = "", filepath.Join(ownFolder(c), certs.AuthorityCert), base+".pem", base+".key"
	}
	return f
}

// CommandFiles returns the files with which a command on the node's machine connects to it, whichever certificate the
// node has in use.
func CommandFiles(ctx context.Context, c *config.Config) certs.Files {
	f := NodeFiles(ctx, c).OrCopies(inUseFolder(c))
	if f.Hosts = nil; f.CAKey != "" {
		return f
	}
	f.CA = cmp.Or(f.CA, f.Cert)
	own := certs.ReadCertificate(f.Cert)
	if own != nil && len(f.NodeNames) == 0 && !certs.IsFromOwnCA(own) && own.VerifyHostname(c.LocalHost()) != nil {
		f.NodeNames = certs.PatternOf(own)
	}
	return f
}

// useOwnCertificate is UseOwnCertificate for settings whose addresses have not been resolved.
func useOwnCertificate(c *config.Config) error {
	if !c.MakesOwnCertificate() {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	at, err := network.Resolve(ctx, c, network.SystemLookup, nil)
	if err != nil {
		return err
	}
	return UseOwnCertificate(c, at)
}

// UseOwnCertificate completes the TLS settings of a node that issues its own certificate: its files, and all of its names.
// Only a node that is alone creates a CA, because no other node would know it.
func UseOwnCertificate(c *config.Config, at *network.Addresses) error {
	if c.CAKey == "" && !c.MakesOwnCertificate() {
		return nil
	}
	f, hosts := filesOf(c, at.Bind), at.Hosts()
	if c.MakesOwnCertificate() && f.CAKey != "" && !exists(f.CAKey) {
		joins := slices.ContainsFunc(c.Join, func(other string) bool { return !slices.Contains(hosts, other) })
		if joins || exists(filepath.Join(ownFolder(c), certs.AuthorityCert)) {
			return fmt.Errorf("%w: this node requires its cluster's CA key: pass it with --ca-key FILE. It is ca.key, from "+
				"nodedb cert ca or from the folder tls in the first node's data directory", config.ErrConfig)
		}
		if err := certs.Found(ownFolder(c)); err != nil {
			return err // no ErrConfig, because the disk may only be late
		}
	}
	c.CAKey, c.TLSCA, c.TLSCert, c.TLSKey, c.TLSSAN = f.CAKey, f.CA, f.Cert, f.Key, nil
	if f.CAKey != "" {
		c.TLSSAN = slices.Compact(slices.Sorted(slices.Values(slices.Concat(hosts, f.Hosts))))
	}
	return nil
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
