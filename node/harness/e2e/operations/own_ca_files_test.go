package operations

import (
	"crypto/rand"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/harness/e2e"
)

// opensslCA is a root and an intermediate CA, made and used by the openssl program alone.
type opensslCA struct {
	t   *testing.T
	dir string
}

// opensslConfig is for `openssl ca`, the only command of OpenSSL 3.0 that issues for less than a day.
const opensslConfig = `[ca]
default_ca = middle
[middle]
certificate = middle.crt
private_key = middle.key
database = index
new_certs_dir = .
rand_serial = yes
unique_subject = no
default_md = sha256
copy_extensions = copy
policy = names
[names]
commonName = supplied
`

// keyKinds are options of `openssl req`.
var keyKinds = []string{"-newkey ec -pkeyopt ec_paramgen_curve:P-256", "-newkey rsa:2048", "-newkey ed25519"}

func newOpensslCA(t *testing.T, name string) *opensslCA {
	e2e.Needs(t, "openssl", "openssl")
	ca := &opensslCA{t, t.TempDir()}
	mustDo(t, os.WriteFile(filepath.Join(ca.dir, "config"), []byte(opensslConfig), 0o600))
	mustDo(t, os.WriteFile(filepath.Join(ca.dir, "index"), nil, 0o600))
	request := "req -x509 -nodes -days 1 -addext keyUsage=keyCertSign " + keyKinds[0]
	ca.run(request, "-subj /CN="+name+"-root -keyout root.key -out root.crt")
	ca.run(request, "-subj /CN="+name+"-issuer -keyout middle.key -out middle.crt -CA root.crt -CAkey root.key")
	return ca
}

func mustDo(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (ca *opensslCA) run(arguments ...string) {
	cmd := exec.CommandContext(ca.t.Context(), "openssl", strings.Fields(strings.Join(arguments, " "))...)
	cmd.Dir = ca.dir
	if out, err := cmd.CombinedOutput(); err != nil {
		ca.t.Fatalf("openssl %s: %v\n%s", arguments, err, out)
	}
}

func contentOf(t *testing.T, dir, name string) []byte {
	text, err := os.ReadFile(filepath.Join(dir, name))
	mustDo(t, err)
	return text
}

func (ca *opensslCA) root() []byte { return contentOf(ca.t, ca.dir, "root.crt") }

// keyPair has a certificate with its chain, and its key.
type keyPair struct{ chain, key []byte }

// issue makes a certificate for a host name and for serviceName. It names no address.
func (ca *opensslCA) issue(name, keyKind string, life time.Duration) keyPair {
	ca.run("req -new -nodes -keyout leaf.key -out leaf.csr -subj /CN="+name, keyKind,
		"-addext extendedKeyUsage=serverAuth,clientAuth -addext subjectAltName=DNS:"+name+",DNS:"+serviceName)
	ca.run("ca -batch -notext -config config -in leaf.csr -out leaf.crt -enddate",
		time.Now().Add(life).UTC().Format("20060102150405Z"))
	chain := slices.Concat(contentOf(ca.t, ca.dir, "leaf.crt"), contentOf(ca.t, ca.dir, "middle.crt"))
	return keyPair{chain, contentOf(ca.t, ca.dir, "leaf.key")}
}

// mount updates a directory as Kubernetes updates the volume of a secret: the files are symlinks into ..data, which is
// a symlink that is replaced.
func mount(t *testing.T, dir string, authorities []byte, pair keyPair) {
	version := ".." + rand.Text()
	mustDo(t, os.MkdirAll(filepath.Join(dir, version), 0o700))
	for name, text := range map[string][]byte{"ca.crt": authorities, "tls.crt": pair.chain, "tls.key": pair.key} {
		mustDo(t, os.WriteFile(filepath.Join(dir, version, name), text, 0o600))
		if err := os.Symlink(filepath.Join("..data", name), filepath.Join(dir, name)); !errors.Is(err, os.ErrExist) {
			mustDo(t, err)
		}
	}
	mustDo(t, os.Symlink(version, filepath.Join(dir, "..data_tmp")))
	mustDo(t, os.Rename(filepath.Join(dir, "..data_tmp"), filepath.Join(dir, "..data")))
}
