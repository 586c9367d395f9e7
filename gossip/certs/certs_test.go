package certs

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// authority makes one with a node's and a client's certificate.
func authority(t *testing.T) (dir string) {
	t.Helper()
	dir = t.TempDir()
	if err := errors.Join(Found(dir), IssueNode(dir, "127.0.0.1", "localhost"), IssueClient(dir, "ann")); err != nil {
		t.Fatal(err)
	}
	return dir
}

func open(t *testing.T, dir, name string) *Keeper {
	t.Helper()
	f := Files{CA: filepath.Join(dir, AuthorityCert)}
	if name != "" {
		f.Cert, f.Key = filepath.Join(dir, name+".pem"), filepath.Join(dir, name+".key")
	}
	k, err := Open(f, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// echo serves what it hears back, behind a listener, and gives its address and why connections were refused.
func echo(t *testing.T, d *Listener) (addr string, refused chan error) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	refused = make(chan error, 10)
	d.Listener, d.Refused = l, func(_ net.Addr, err error) { refused <- err }
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			c, err := d.Accept()
			if err != nil {
				return
			}
			go func() {
				defer func() { _ = c.Close() }()
				buf := make([]byte, 10)
				for {
					n, err := c.Read(buf)
					if err != nil {
						return
					}
					if _, err := c.Write(buf[:n]); err != nil {
						return
					}
				}
			}()
		}
	}()
	t.Cleanup(func() { _ = l.Close(); <-done })
	return l.Addr().String(), refused
}

// say sends hello and gives what comes back.
func say(addr string, c *tls.Config) (string, error) {
	conn, err := net.DialTimeout("tcp", addr, time.Second)
	if err != nil {
		return "", err
	}
	defer func() { _ = conn.Close() }()
	if c != nil {
		conn = tls.Client(conn, c)
	}
	if err := conn.SetDeadline(time.Now().Add(5 * time.Second)); err != nil {
		return "", err
	}
	if _, err := conn.Write([]byte("hello")); err != nil {
		return "", err
	}
	buf := make([]byte, 5)
	n, err := io.ReadFull(conn, buf)
	return string(buf[:n]), err
}

// TestListeners tests which clients each kind of listener accepts, and what both sides report about the others.
func TestListeners(t *testing.T) {
	ours, other := authority(t), authority(t)
	node := open(t, ours, "127.0.0.1")
	stranger := func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return &open(t, other, "127.0.0.1").now.cert, nil
	}
	for _, c := range []struct {
		listener     Listener
		client       *tls.Config // nil: plain
		answer       string
		client1, own string // parts of the errors that the client and the node hear
	}{
		{Listener{Config: node.ForClients(false)}, open(t, ours, "").To("127.0.0.1"), "hello", "", ""},
		{Listener{Config: node.ForClients(false)}, open(t, ours, "").To("localhost"), "hello", "", ""},
		{Listener{Config: node.ForClients(false)}, open(t, ours, "").To("10.0.0.9"), "", "not 10.0.0.9", "bad certificate"},
		{Listener{Config: node.ForClients(false)}, open(t, other, "").To("127.0.0.1"), "", "unknown authority", "bad certificate"},
		{Listener{Config: node.ForClients(false), Refusal: []byte("TLS!!")}, nil, "TLS!!", "", "does not use TLS"},
		{Listener{Config: node.ForClients(false), Plain: true}, nil, "hello", "", ""},
		{Listener{Config: node.ForClients(false), Plain: true}, open(t, ours, "").To("127.0.0.1"), "hello", "", ""},
		{Listener{Config: node.ForClients(true)}, open(t, ours, "ann").To("127.0.0.1"), "hello", "", ""},
		{Listener{Config: node.ForClients(true)}, open(t, ours, "").To("127.0.0.1"), "", "certificate required", "didn't provide a certificate"},
		{Listener{Config: node.ForNodes()}, open(t, ours, "127.0.0.1").To("127.0.0.1"), "hello", "", ""},
		{Listener{Config: node.ForNodes()}, open(t, ours, "ann").To("127.0.0.1"), "", "bad certificate", ErrNoNode.Error()},
		{Listener{Config: node.ForNodes()}, &tls.Config{InsecureSkipVerify: true, GetClientCertificate: stranger}, "", "unknown certificate authority", "unknown authority"},
	} {
		addr, refused := echo(t, &c.listener)
		answer, err := say(addr, c.client)
		if answer != c.answer || (err == nil) != (c.client1 == "") || !strings.Contains(fmt.Sprint(err), c.client1) {
			t.Errorf("%+v: got %q, %v, want %q, %s", c.listener, answer, err, c.answer, c.client1)
		}
		if c.own != "" {
			if err := <-refused; !strings.Contains(err.Error(), c.own) {
				t.Errorf("the node hears %v, want %s", err, c.own)
			}
		}
	}
}

// TestRotation: new files count for new connections, and half of them change nothing.
func TestRotation(t *testing.T) {
	dir, next := authority(t), authority(t)
	k := open(t, dir, "127.0.0.1")
	addr, _ := echo(t, &Listener{Config: k.ForClients(false)})
	later := func() { // its files are looked at again
		k.mu.Lock()
		k.looked = time.Time{}
		k.mu.Unlock()
	}
	replace := func(name string) {
		t.Helper()
		if err := os.Rename(filepath.Join(next, name), filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	before, after := open(t, dir, "").To("127.0.0.1"), open(t, next, "").To("127.0.0.1")
	replace("127.0.0.1.pem")
	later()
	if _, err := say(addr, before); err != nil {
		t.Error("half a certificate was taken:", err)
	}
	replace("127.0.0.1.key")
	later()
	if _, err := say(addr, after); err != nil {
		t.Error("the new certificate isn't used:", err)
	}
}

func TestAuthority(t *testing.T) {
	dir := authority(t)
	if err := open(t, dir, "127.0.0.1").ActAsNode(); err != nil {
		t.Error(err)
	}
	if len(open(t, dir, "ann").Secrets()) > 0 || len(open(t, dir, "127.0.0.1").Secrets()) != 1 {
		t.Error("a client has the nodes' secret, or a node lacks it")
	}
	for _, c := range []struct {
		err  error
		want string
	}{
		{Found(dir), "already exists"},
		{IssueNode(dir, "127.0.0.1"), "already exists"},
		{IssueNode(dir, "../x"), "is not a valid file name"},
		{IssueClient(dir, "ca"), "is not a valid file name"},
		{IssueNode(t.TempDir(), "10.0.0.1"), "create one with nodedb cert ca"},
	} {
		if !strings.Contains(fmt.Sprint(c.err), c.want) {
			t.Errorf("%v, want %s", c.err, c.want)
		}
	}
}

// TestPackets: sealed ones are read by the nodes of the cluster and by nobody else; a node that may speak plainly does until it hears a sealed word.
func TestPackets(t *testing.T) {
	ours, other := authority(t), authority(t)
	peering := func(dir string, required bool) *Peering {
		return &Peering{Keeper: open(t, dir, "127.0.0.1"), Required: required, Logger: slog.New(slog.DiscardHandler)}
	}
	strict, soft, stranger := peering(ours, true), peering(ours, false), peering(other, true)
	word := []byte("word")
	if _, ok := strict.Open(soft.Seal(word, "strict"), "soft"); ok {
		t.Error("a plain packet passes where sealed ones are required")
	}
	packet := strict.Seal(word, "soft")
	if got, ok := soft.Open(packet, "strict"); !ok || string(got) != "word" {
		t.Errorf("%q, %t", got, ok)
	}
	if got, ok := strict.Open(soft.Seal(word, "strict"), "soft"); !ok || string(got) != "word" {
		t.Error("who heard a sealed word answers plainly")
	}
	if got, ok := soft.Open(soft.Seal(word, "old"), "old"); !ok || string(got) != "word" {
		t.Error("older nodes aren't heard")
	}
	soft.Open(word, "strict") // That node has restarted without encryption.
	if got := soft.Seal(word, "strict"); string(got) != "word" {
		t.Error("a node that no longer encrypts still gets sealed packets")
	}
	for _, bad := range [][]byte{stranger.Seal(word, "strict"), packet[:5], append(packet[:len(packet)-1:len(packet)-1], packet[len(packet)-1]^1), {}} {
		if _, ok := strict.Open(bad, "stranger"); ok {
			t.Errorf("%x passes", bad)
		}
	}
}
