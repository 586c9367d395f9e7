package peers

import (
	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/monitor/timeline"
	"github.com/nodedb/nodedb/vnodes"
)

// withHistory starts the body of a VerbStatus that requests history; a timeline.Query in msgpack follows.
const withHistory = "history"

// maxHistoryAnswers bounds the requests for history that a node works on at once.
const maxHistoryAnswers = 16

type historyAnswer struct {
	History timeline.Excerpt `msgpack:"history"`
}

// answerHistory leaves the transport's goroutine, where other requests would wait behind it.
func (c *Client) answerHistory(in *rpc.Inbound, request []byte) {
	var q timeline.Query
	if err := msgpack.Unmarshal(request, &q); err != nil {
		in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeInvalid, Message: "history: " + err.Error()})
		return
	}
	if c.answering.Add(1) > maxHistoryAnswers {
		c.answering.Add(-1)
		in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeOverloaded, Message: "too many requests for history at once"})
		return
	}
	c.Go(func() {
		defer c.answering.Add(-1)
		in.Reply(timeline.Marshal(&historyAnswer{c.OwnHistory(q)}))
	})
}

// History returns a part of a member's history. It fails at once if gossip reports the member as down.
func (c *Client) History(of *vnodes.Node, q timeline.Query) (*timeline.Excerpt, error) {
	if of.ID == c.Self {
		return new(c.OwnHistory(q)), nil
	}
	if !c.Cluster.Alive(of.ID) {
		return nil, errNoAnswer
	}
	request, err := timeline.Marshal(q)
	if err != nil {
		return nil, err
	}
	var body []byte
	done := make(chan error, 1)
	c.Transport.Send(&rpc.Call{
		To: c.Cluster.Peer(of), Verb: rpc.VerbStatus, Body: append([]byte(withHistory), request...), Timeout: Timeout,
		Done: func(b []byte, err error) {
			body = append(body, b...)
			done <- err
		},
	})
	if err := <-done; err != nil {
		return nil, err
	}
	var answer historyAnswer
	if err := msgpack.Unmarshal(body, &answer); err != nil {
		return nil, err
	}
	return &answer.History, nil
}
