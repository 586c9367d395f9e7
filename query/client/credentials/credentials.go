// Package credentials finds the user name, password and TLS settings with which a command logs in. It looks at the
// flags first, then at ~/.nodedb/config (or else ~/.cassandra/cqlshrc and the credentials file named there), and last
// prompts on the terminal. It may import query/wire, gossip/certs and vnodes/base. Start reading at Account.
package credentials

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptrace"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/term"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/textfile"
	"github.com/nodedb/nodedb/vnodes/base/tty"
)

// Account is a name and its password, and where the person's nodes are, and what makes a TLS connection, if a file says so.
type Account struct {
	User, Password string
	Host, Port     string
	CA, Cert, Key  string
	TLS            bool // without CA: by the machine's authorities
}

// Options of Find.
type Options struct {
	User, Password string // from flags
	PasswordGiven  bool   // it may be empty
	Home           string // whose .cassandra is read; "": the user's own
	// Ask asks a person for a password; nil: there is none to ask.
	Ask func(prompt string) (string, error)
}

// Find puts an account together.
func Find(o Options) (Account, error) {
	a, err := readFiles(o.Home)
	if err != nil {
		return a, err
	}
	if o.User != "" {
		if o.User != a.User {
			a.Password = "" // of somebody else
		}
		a.User = o.User
	}
	if o.PasswordGiven {
		a.Password = o.Password
	}
	if a.User != "" && a.Password == "" && !o.PasswordGiven && o.Ask != nil {
		a.Password, err = o.Ask("Password of " + a.User + ": ")
	}
	return a, err
}

// AskOn asks on a terminal, which shows nothing of what is typed.
func AskOn(in *os.File, out *tty.Writer) func(prompt string) (string, error) {
	if !term.IsTerminal(int(in.Fd())) || !term.IsTerminal(int(out.Fd())) {
		return nil
	}
	return func(prompt string) (string, error) {
		_, _ = fmt.Fprint(out, prompt)
		password, err := term.ReadPassword(int(in.Fd()))
		_, _ = fmt.Fprintln(out)
		return string(password), err
	}
}

func readFiles(home string) (a Account, err error) {
	if home == "" {
		if home, err = os.UserHomeDir(); err != nil {
			return a, nil // nobody's
		}
	}
	rc, err := read(filepath.Join(home, ".cassandra", "cqlshrc"))
	if err != nil {
		return a, err
	}
	own, err := read(filepath.Join(home, ".nodedb", "config"))
	if err != nil {
		return a, err
	}
	folder := ".cassandra"
	if len(own) > 0 { // in its place: nothing of another cluster's is mixed in
		rc, folder = own, ".nodedb"
	}
	a = Account{User: rc["authentication.username"], Password: rc["authentication.password"], Host: rc["connection.hostname"], Port: rc["connection.port"]}
	ssl := slices.Contains([]string{"true", "yes", "on", "1"}, strings.ToLower(rc["connection.ssl"])) // as cqlsh reads it
	if a.TLS = ssl || rc["connection.factory"] == "cqlshlib.ssl.ssl_transport_factory"; a.TLS {
		a.CA, a.Cert, a.Key = inHome(home, rc["ssl.certfile"]), inHome(home, rc["ssl.usercert"]), inHome(home, rc["ssl.userkey"])
	}
	path := inHome(home, rc["authentication.credentials"])
	if path == "" {
		path = filepath.Join(home, folder, "credentials")
	}
	secrets, err := read(path)
	if err != nil {
		return a, err
	}
	for _, section := range []string{"plain_text_auth", "plaintextauthprovider"} { // as cqlsh has called it
		if user := secrets[section+".username"]; user != "" {
			a.User, a.Password = user, secrets[section+".password"]
		}
	}
	return a, nil
}

func inHome(home, path string) string {
	if rest, ok := strings.CutPrefix(path, "~/"); ok {
		return filepath.Join(home, rest)
	}
	return path
}

// maxFile bounds a file, in bytes.
const maxFile = 1 << 20

// read reads a file in the form of Python's configparser: [sections] and name = value. The names are section.name in small letters. A file that isn't there has none.
func read(path string) (map[string]string, error) {
	values := map[string]string{}
	text, err := textfile.Read(path)
	if errors.Is(err, fs.ErrNotExist) {
		return values, nil
	}
	if err != nil {
		return nil, err
	}
	section := ""
	lines := bufio.NewScanner(bytes.NewReader(text))
	lines.Buffer(nil, maxFile)
	for lines.Scan() {
		line := strings.TrimSpace(lines.Text())
		switch {
		case line == "", line[0] == ';', line[0] == '#':
		case line[0] == '[':
			section = strings.ToLower(strings.Trim(line, "[]"))
		default:
			if at := strings.IndexAny(line, "=:"); at > 0 {
				values[section+"."+strings.ToLower(strings.TrimSpace(line[:at]))] = strings.TrimSpace(line[at+1:])
			}
		}
	}
	if err := lines.Err(); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return values, nil
}

// Me is who a command's person is to the nodes.
type Me struct {
	Account
	TLS *tls.Config // nil: without
}

// Do sends a request to a node's HTTP port.
func (me *Me) Do(r *http.Request) (*http.Response, error) {
	return me.Send(&http.Client{Transport: &http.Transport{TLSClientConfig: me.TLS, DisableKeepAlives: true}}, r)
}

// Send is Do through a client that has me's TLS.
func (me *Me) Send(client *http.Client, r *http.Request) (_ *http.Response, err error) {
	login := me.User != ""
	if me.TLS != nil {
		r.URL.Scheme = "https"
	} else if login {
		if login, err = wantsPlainPassword(client, r); err != nil {
			return nil, err
		}
	}
	if login {
		r.SetBasicAuth(me.User, me.Password)
	}
	return client.Do(r)
}

// wantsPlainPassword asks the server of a request whether it requires a login without TLS. A node that requires TLS, or
// no login, doesn't. It is an error if the password would leave this machine, unless the user has allowed that.
func wantsPlainPassword(client *http.Client, r *http.Request) (bool, error) {
	var peer net.Addr
	ctx := httptrace.WithClientTrace(r.Context(), &httptrace.ClientTrace{
		GotConn: func(info httptrace.GotConnInfo) { peer = info.Conn.RemoteAddr() },
	})
	question, err := http.NewRequestWithContext(ctx, http.MethodHead, "http://"+r.URL.Host+"/v1/token", nil)
	if err != nil {
		return false, err
	}
	answer, err := client.Do(question)
	if err != nil {
		return false, err
	}
	if err := answer.Body.Close(); err != nil || answer.StatusCode != http.StatusUnauthorized {
		return false, err
	}
	return true, wire.CheckPlainPassword(peer)
}
