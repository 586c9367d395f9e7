package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/vnodes/base/tty"
)

// followEvery is how often a command looks how far a move is, and followPatience how long nobody may answer.
const (
	followEvery    = 500 * time.Millisecond
	followPatience = 30 * time.Second
)

// FollowMove polls the status through ask until a member, named by its address or host id, has left the cluster or is
// no longer leaving. s is the newest status. On a terminal one line shows the progress; otherwise a line is printed for
// each change. FollowMove reports the data that removals lose, and fails if the member stays.
func FollowMove(ctx context.Context, s *Status, member string, w io.Writer, terminal bool, ask func(host string, s *Status) error) error {
	at := slices.IndexFunc(s.Nodes, func(n RingNode) bool {
		return (n.Address == member || n.HostID == member) && (n.State == "leaving" || n.State == "removing")
	})
	if at < 0 {
		return nil
	}
	id, said, heard := s.Nodes[at].HostID, "", time.Now() // by host id: a replacement may take the address
	var told []LostKeyspace
	for {
		if len(s.Losses) > 0 && !slices.Equal(s.Losses, told) {
			if told = s.Losses; terminal {
				tty.Control(w, tty.EraseLine)
			}
			printLosses(w, told)
		}
		state, ranges, copied := "", 0, 0
		for _, n := range s.Nodes {
			if n.HostID == id {
				state = n.State
			}
			ranges, copied = ranges+n.Ranges, copied+n.Copied
		}
		if state == "" || state == "up" {
			if terminal && said != "" {
				_, _ = fmt.Fprintln(w)
			}
			if state == "up" {
				return fmt.Errorf("the decommission was cancelled: %s is still a member, so keep its data directory", member)
			}
			return nil
		}
		if line := fmt.Sprintf("%s: streaming ranges: %s %d of %d",
			member, bar(copied, ranges), copied, ranges); ranges > 0 && line != said {
			said = line
			if terminal {
				tty.Control(w, tty.EraseLine)
			} else {
				line += "\n"
			}
			_, _ = fmt.Fprint(w, line)
		}
		if clock.Sleep(ctx, followEvery) != nil {
			return fmt.Errorf("stopped waiting; streaming continues in the background, see nodedb status")
		}
		if err := askAny(s, member, ask); err == nil {
			heard = time.Now()
		} else if time.Since(heard) > followPatience {
			return fmt.Errorf("lost contact with all nodes: %w", err)
		}
	}
}

// askAny gets the status from a member that stays.
func askAny(s *Status, member string, ask func(host string, s *Status) error) (err error) {
	err = errors.New("node is down")
	for _, n := range slices.Clone(s.Nodes) {
		if n.State != "up" || n.Address == member || n.HostID == member {
			continue
		}
		var now Status
		if err = ask(cmp.Or(n.HTTPAddress, n.Address), &now); err == nil {
			if now.Epoch >= s.Epoch { // a node that is behind may not know of the change yet
				*s = now
			}
			return nil
		}
	}
	return err
}
