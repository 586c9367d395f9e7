package node_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
	"golang.org/x/crypto/bcrypt"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// loginBy has a login by each protocol. Each closes its connection.
var loginBy = map[string]func(ctx context.Context, address, user, password string) error{
	"cql": func(ctx context.Context, address, user, password string) error {
		o := wire.ClientOptions{User: user, Password: password, Driver: "a driver", ConnectTimeout: time.Minute}
		c, err := wire.Dial(ctx, at(address, cqlPort), o)
		if err != nil {
			return err
		}
		return c.Close()
	},
	"scram":     loginByPostgreSQL,
	"cleartext": loginByPostgreSQL,
	"http": func(ctx context.Context, address, user, password string) error {
		r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+at(address, httpPort)+"/v1/ring", nil)
		if err != nil {
			return err
		}
		r.Close = true
		r.SetBasicAuth(user, password)
		response, err := http.DefaultClient.Do(r)
		if err != nil {
			return err
		}
		if response.StatusCode != http.StatusOK {
			err = fmt.Errorf("status %d, Retry-After %q", response.StatusCode, response.Header.Get("Retry-After"))
		}
		return errors.Join(err, response.Body.Close())
	},
}

func loginByPostgreSQL(ctx context.Context, address, user, password string) error {
	c, err := pgconn.Connect(ctx, fmt.Sprintf("postgres://%s:%s@%s/?sslmode=disable", user, password, at(address, sqlPort)))
	if err != nil {
		return err
	}
	return c.Close(ctx)
}

// startForLogins starts a node with a role for each of loginBy, whose password "right" it has never checked.
func startForLogins(t *testing.T, address string) {
	password := secured(t, address, "postgres_port", fmt.Sprint(sqlPort))
	admin, err := wire.Dial(t.Context(), at(address, cqlPort), wire.ClientOptions{User: "admin", Password: password})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = admin.Close() }()
	hash, err := bcrypt.GenerateFromPassword([]byte("right"), bcrypt.DefaultCost)
	if err != nil {
		t.Fatal(err)
	}
	for role := range loginBy {
		secret := "PASSWORD = 'right'"
		if role == "cleartext" {
			secret = fmt.Sprintf("HASHED PASSWORD = '%s'", hash)
		}
		if _, err := admin.Query(t.Context(), "CREATE ROLE "+role+" WITH LOGIN = true AND "+secret, nil); err != nil {
			t.Fatal(err)
		}
	}
}

func TestCrowdOfOneAddressLogsIn(t *testing.T) {
	const address = "127.46.21.1"
	startForLogins(t, address)
	for role, login := range loginBy {
		// The crowd has to wait behind this password's rest.
		if err := login(t.Context(), address, role, "wrong"); err == nil {
			t.Errorf("%s: a wrong password was accepted", role)
		}
		var all sync.WaitGroup
		var first sync.Once
		for range 200 {
			all.Go(func() {
				if err := login(t.Context(), address, role, "right"); err != nil {
					first.Do(func() { t.Errorf("%s: %v", role, err) })
				}
			})
		}
		all.Wait()
	}
}

// stallInLogin returns the SQLSTATE for a client that does not answer the request for its password.
func stallInLogin(address string) string {
	socket, err := net.Dial("tcp", at(address, sqlPort))
	if err != nil {
		return err.Error()
	}
	defer func() { _ = socket.Close() }()
	client := pgproto3.NewFrontend(socket, socket)
	client.Send(&pgproto3.StartupMessage{
		ProtocolVersion: pgproto3.ProtocolVersion30, Parameters: map[string]string{"user": "scram"},
	})
	for err = client.Flush(); err == nil; {
		var m pgproto3.BackendMessage
		m, err = client.Receive()
		if e, ok := m.(*pgproto3.ErrorResponse); ok {
			return e.Code
		}
	}
	return err.Error()
}

// Of so many guesses, only the first few are checked before the others have waited for auth.MaxWait.
func TestUncheckedPasswordsAreNotCalledWrong(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const address, guesses, mostChecked = "127.46.22.1", 20, 10
	startForLogins(t, address)
	tryAgain := map[string]string{
		"cql": "has not checked the password", "scram": "57P03", "cleartext": "57P03", "http": `status 503, Retry-After "1"`,
	}
	var all sync.WaitGroup
	var others atomic.Int64
	for role, login := range loginBy {
		for i := range guesses {
			all.Go(func() {
				err := login(t.Context(), address, role, fmt.Sprint("guess", i))
				if !strings.Contains(fmt.Sprint(err), tryAgain[role]) {
					others.Add(1)
					t.Logf("%s: %v", role, err)
				}
			})
		}
	}
	if state := stallInLogin(address); state != "57P03" {
		t.Errorf("a PostgreSQL login that ran out of time got SQLSTATE %s", state)
	}
	all.Wait()
	if others.Load() > mostChecked {
		t.Errorf("%d logins were not told to try again, but at most %d were checked", others.Load(), mostChecked)
	}
}
