package doctor

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/nodedb/nodedb/coordinator/pressure"
	"github.com/nodedb/nodedb/gossip/certs"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/host/network"
	"github.com/nodedb/nodedb/vnodes/base/textfile"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Vitals are what a node tells of itself and its machine. Zero: not known. Fields travel by their names: only add.
type Vitals struct {
	Release             string
	Schema              [16]byte
	Shared              map[string]string // the settings that have to be equal on all nodes
	OpenFiles           int64             // the limit
	Memory, Swapped     int64             // bytes
	DiskBytes, DiskFree uint64
	DiskFull            bool
	FileSystem          string
	CompactionDebt      uint64
	ClockRefused        bool
	TimestampsAhead     int64 // until when, µs (clock.HLC.AheadUntil)
	CertificateBegins   time.Time
	CertificateEnds     time.Time
	CertificateProblem  string // why its files are refused, or it is not valid
	Trust               certs.Trust
	PlainPasswords      bool
	MoveWaits           string
	Damage              Damage
	OtherCluster        string // a second cluster that the node has met, and what to do
	Recheck             Recheck
	Shortage            Shortage
	OldSnapshots        []string
	BuiltViews          []row.StorageID
	Hot                 []pressure.Hot // partitions whose requests have lately travelled in groups
	Ends                []pressure.Hot // ordered tables that were written lately (pressure.Ends)
	Tablespaces         []storeapi.TablespaceUsage
	Tables              []TableVitals // only the notable ones

	Settings map[string]config.Value // all but the node's own
}

// shared are settings by which a cluster misbehaves if its nodes differ.
var shared = []string{"authenticator", "authorizer", "auto_snapshot", "purge"}

// Machine reads the vitals that need no running node.
func Machine(c *config.Config, fs disk.FS) *Vitals {
	v, all := &Vitals{Shared: map[string]string{}}, c.Values()
	for _, name := range shared {
		v.Shared[name] = all[name]
	}
	v.PlainPasswords = c.Authenticator == "PasswordAuthenticator" && c.ClientEncryption == "none" && !net.ParseIP(c.Listen).IsLoopback()
	dir := nearest(c.Data)
	if usage, err := fs.GetDiskUsage(dir); err == nil {
		v.DiskBytes, v.DiskFree, v.FileSystem = usage.TotalBytes, usage.AvailBytes, fileSystemOf(dir, textOf("/proc/self/mounts"))
	}
	_, swap, _ := strings.Cut(textOf("/proc/self/status"), "VmSwap:")
	if _, err := fmt.Sscan(swap, &v.Swapped); err == nil {
		v.Swapped <<= 10
	}
	v.SetCertificate(certs.ReadCertificate(cmp.Or(c.TLSCert, c.CAKey)), nil)
	return v
}

// SetCertificate records the node's certificate, and what is wrong with it or its files. Each may be nil.
func (v *Vitals) SetCertificate(cert *x509.Certificate, problem error) {
	if cert != nil {
		v.CertificateBegins, v.CertificateEnds = cert.NotBefore, cert.NotAfter
	}
	if problem != nil {
		v.CertificateProblem = problem.Error()
	}
}

// textOf is empty where there is no such file, as /proc's are not on all systems.
func textOf(path string) string {
	text, _ := textfile.Read(path)
	return string(text)
}

// nearest gives a directory's true name, or that of the first one above it that exists.
func nearest(dir string) string {
	for dir, _ = filepath.Abs(dir); ; dir = filepath.Dir(dir) {
		if found, err := filepath.EvalSymlinks(dir); err == nil || dir == filepath.Dir(dir) {
			return found
		}
	}
}

// BeforeStart says what would keep a node with some settings from running well on this machine.
func BeforeStart(c *config.Config) Diagnosis {
	d := Diagnosis{Findings: []Finding{}}
	d.machine(c.Listen, Machine(c, disk.Real()))
	bind, err := network.Bind(context.Background(), c, network.SystemLookup)
	if err != nil {
		d.check("address", true, Fault, c.Listen,
			"is not an address, interface or host name of this machine",
			"Set listen to an address of this machine, or to 0.0.0.0.")
		return d
	}
	d.check("open", c.CheckExposure(bind) != nil, Fault, c.Listen,
		"can be reached from other machines, so the node does not start without logins and TLS",
		"Set ca_key to the file from nodedb cert ca. To run without that protection, set allow_insecure: true.")
	for _, port := range []int{c.NativeTransportPort, c.HTTPPort, c.StoragePort, c.GossipPort} {
		l, err := net.Listen("tcp", net.JoinHostPort(bind.String(), strconv.Itoa(port)))
		if err == nil {
			err = l.Close()
		}
		if errors.Is(err, syscall.EADDRNOTAVAIL) {
			d.check("address", true, Fault, c.Listen,
				"is not an address of this machine",
				"Set listen to an address of this machine that the other nodes can reach.")
			break
		}
		d.check("port", err != nil, Fault, c.Listen,
			fmt.Sprintf("cannot listen on port %d: %v", port, errors.Unwrap(err)),
			"Stop the process that uses the port (see ss -ltnp), or configure another port.")
	}
	err = CheckMounts(c)
	d.check("data-directory", err != nil, Fault, c.Data, fmt.Sprintf("cannot be used yet: %v", err),
		"Run mount -a. The node does not start without the disk.")
	f, err := os.CreateTemp(nearest(c.Data), ".doctor-")
	if err == nil {
		err = errors.Join(f.Sync(), f.Close(), os.Remove(f.Name()))
	}
	d.check("data-directory", err != nil, Fault, c.Data,
		fmt.Sprintf("is not writable: %v", err),
		"Make the directory writable for the user that runs the node, or set data to another directory.")
	return d
}
