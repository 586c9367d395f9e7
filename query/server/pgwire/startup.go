package pgwire

import (
	"crypto/subtle"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/nodedb/nodedb/gossip/certs"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sqlsession"
)

// What a connection may begin with, in the place of a protocol version.
const (
	cancelRequest = 1234<<16 | 5678
	sslRequest    = 1234<<16 | 5679
	gssRequest    = 1234<<16 | 5680
)

// readStartup reads a packet without a type byte. pgproto3 refuses minor versions that it does not know, which a server
// has to negotiate. Nothing is read ahead, so no clear text can pass for encrypted.
//
//	| length u32, with itself | protocol version or request code u32 | body |
func (c *conn) readStartup() (code uint32, body []byte, err error) {
	var head [8]byte
	if _, err := io.ReadFull(c.socket, head[:]); err != nil {
		return 0, nil, errDone // port scanners and health checks
	}
	length := binary.BigEndian.Uint32(head[:])
	if length < uint32(len(head)) || length > maxStartup {
		return 0, nil, errorf(sqlstate.ProtocolViolation, "invalid length of startup packet")
	}
	body = make([]byte, int(length)-len(head))
	_, err = io.ReadFull(c.socket, body)
	return binary.BigEndian.Uint32(head[4:]), body, sqlstate.With(sqlstate.ProtocolViolation, err)
}

// startup negotiates encryption and the protocol version, and returns the client's parameters. After a CancelRequest it
// returns errDone.
func (c *conn) startup() (map[string]string, error) {
	if err := c.socket.SetDeadline(time.Now().Add(loginTimeout)); err != nil {
		return nil, err
	}
	for encrypted := false; ; {
		code, body, err := c.readStartup()
		switch {
		case err != nil:
		case code == cancelRequest:
			c.server.cancelFor(body)
			err = errDone
		case code == sslRequest && !encrypted && c.server.TLS != nil:
			_, err = c.socket.Write([]byte{'S'})
			c.useSocket((&certs.Listener{Config: c.server.TLS}).Wrap(c.socket.Conn))
			encrypted = true
		case code == sslRequest, code == gssRequest:
			_, err = c.socket.Write([]byte{'N'})
		case code>>16 != 3:
			err = errorf(sqlstate.FeatureNotSupported,
				"unsupported frontend protocol %d.%d: server supports 3.0 to 3.0", code>>16, code&0xffff)
		case c.server.RequireTLS && !encrypted:
			err = errorf(sqlstate.InvalidAuthorization, "this port requires TLS (client_encryption: required)")
		default:
			return c.negotiate(code, body)
		}
		if err != nil {
			return nil, err
		}
	}
}

// cancelFor acts on the body of a CancelRequest: a pid and its secret.
func (s *Server) cancelFor(body []byte) {
	if len(body) < 4 {
		return
	}
	c := s.find(int32(binary.BigEndian.Uint32(body)))
	if c != nil && subtle.ConstantTimeCompare(c.secret[:], body[4:]) == 1 {
		c.interrupt()
	}
}

// negotiate reads the parameters, and declines newer minor versions and all protocol extensions.
func (c *conn) negotiate(version uint32, body []byte) (map[string]string, error) {
	fields := strings.Split(string(body), "\x00")
	n := len(fields) - 2 // a zero byte ends each field, and one more ends the list
	if n < 0 || n%2 != 0 || fields[n] != "" || fields[n+1] != "" {
		return nil, errorf(sqlstate.ProtocolViolation, "invalid startup packet layout")
	}
	parameters := map[string]string{}
	var declined []string
	for i := 0; i < n; i += 2 {
		if strings.HasPrefix(fields[i], "_pq_.") {
			declined = append(declined, fields[i])
		} else {
			parameters[fields[i]] = strings.ToValidUTF8(fields[i+1], "?")
		}
	}
	if version != pgproto3.ProtocolVersion30 || declined != nil {
		c.Send(&pgproto3.NegotiateProtocolVersion{
			NewestMinorProtocol: pgproto3.ProtocolVersion30, UnrecognizedOptions: declined,
		})
	}
	return parameters, nil
}

// openState opens c.state with the startup parameters. Those in "options" come first, so the others win.
func (c *conn) openState(client *query.Session, parameters map[string]string) {
	ignore := func(reason string) { c.notify("WARNING", sqlstate.Warning, sqlsession.IgnoredSetting+reason) }
	given, invalid := parseOptions(parameters["options"])
	for _, word := range invalid {
		ignore(fmt.Sprintf("invalid option %.100q; use -c name=value", word))
	}
	for _, name := range slices.Sorted(maps.Keys(parameters)) {
		switch value := parameters[name]; name {
		case "user", "database", "options":
		case "replication":
			if !slices.Contains([]string{"false", "off", "no", "0"}, value) {
				ignore("replication connections are not supported")
			}
		default:
			given = append(given, [2]string{name, value})
		}
	}
	c.state = sqlsession.Open(c.server.Engine.ForSessions(), client, sqlsession.Options{
		User: parameters["user"], Database: parameters["database"], Consistency: c.server.Consistency, Settings: given,
		PID: c.pid, Memory: c.kept, Notify: c.notify, Cancel: c.cancelOther, Cursors: &c.portals,
		Entered: c.reply != nil && parameters["database"] != "",
	})
}

// parseOptions reads "-c name=value" and "--name=value". A backslash makes the next character part of a word.
func parseOptions(options string) (given [][2]string, invalid []string) {
	var words []string
	var word []byte
	for i := 0; i <= len(options); i++ {
		switch {
		case i == len(options) || strings.IndexByte(" \t\r\n", options[i]) >= 0:
			if word != nil {
				words, word = append(words, string(word)), nil
			}
			continue
		case options[i] == '\\' && i+1 < len(options):
			i++
		}
		word = append(word, options[i])
	}
	for i := 0; i < len(words); i++ {
		option := words[i]
		if option == "-c" && i+1 < len(words) {
			i++
			option += words[i]
		}
		name, value, hasValue := strings.Cut(option, "=")
		if !hasValue || !strings.HasPrefix(name, "-c") && !strings.HasPrefix(name, "--") {
			invalid = append(invalid, words[i])
			continue
		}
		given = append(given, [2]string{strings.ReplaceAll(name[2:], "-", "_"), value})
	}
	return given, invalid
}
