package dynamodb

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/query/cql/build"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
)

// A stream is a period of its table's change log, and its shards are the log's streams. So a disabled stream stays
// readable. The log outlasts its streams, because no node knows whether an archive or a consumer still follows it.

const (
	streamRetention = 24 * time.Hour
	// maxStreams bounds the streams that a table keeps.
	maxStreams = 16
	// A new log has a shard for each node, within these bounds.
	minShards = 4
	maxShards = 256
)

// The view types.
const (
	keysOnly   = "KEYS_ONLY"
	newImage   = "NEW_IMAGE"
	oldImage   = "OLD_IMAGE"
	bothImages = "NEW_AND_OLD_IMAGES"
)

// stream is a stream in a table's settings. Times are in microseconds.
type stream struct {
	View  string `json:"view"`
	Began int64  `json:"began"`
	Ended int64  `json:"ended,omitempty"`
	First bool   `json:"first,omitempty"` // it began with the log, and has all its changes whatever the nodes' clocks say
}

func (s *stream) hasNewImage() bool { return s.View == newImage || s.View == bothImages }
func (s *stream) hasOldImage() bool { return s.View == oldImage || s.View == bothImages }

type streamSpecification struct {
	StreamEnabled  bool
	StreamViewType *string
}

// enabledStream returns the stream that gets the table's writes, or nil.
func (t *table) enabledStream() *stream {
	if n := len(t.settings.Streams); t.Log != nil && n > 0 && t.settings.Streams[n-1].Ended == 0 {
		return &t.settings.Streams[n-1]
	}
	return nil
}

// streamTime returns a time after all acknowledged writes to a table, which may be nil.
func (c *call) streamTime(t *table) int64 {
	if cluster, ok := c.exec.Cluster().(logged); ok && t != nil && t.Log != nil {
		return cluster.Changes().Now(c.ctx, t.Log)
	}
	return c.exec.Cluster().Timestamp()
}

// enableStream adds a stream to the settings, and returns the options that it requires. t is nil in CreateTable.
func (c *call) enableStream(t *table, s *settings, spec *streamSpecification) (options []cql.Property, _ error) {
	view, err := required("StreamViewType", spec.StreamViewType, keysOnly, newImage, oldImage, bothImages)
	added := stream{View: view, Began: c.streamTime(t), First: t == nil || t.Log == nil}
	switch {
	case err != nil:
		return nil, err
	case t != nil && t.enabledStream() != nil:
		return nil, invalid("Table already has an enabled stream: %s", t.name)
	case t != nil && !t.Transactional():
		return nil, t.notTransactional("streams")
	case added.First:
		shards := min(max(len(c.exec.Cluster().Topology().Nodes), minShards), maxShards)
		s.Streams = nil
		options = []cql.Property{build.MapOption("cdc", cql.Pair{Key: "enabled", Value: "true"},
			cql.Pair{Key: "streams", Value: strconv.Itoa(shards)}, cql.Pair{Key: "ttl", Value: strconv.Itoa(int(streamRetention.Seconds()))})}
	case len(s.Streams) == maxStreams:
		return nil, failf(limitExceeded, "Table %s has had %d streams within 24 hours, which is the limit", t.name, maxStreams)
	case len(s.Streams) > 0:
		last := s.Streams[len(s.Streams)-1]
		added.Began = max(added.Began, last.Ended, last.Began+1000) // labels have milliseconds
	}
	s.Streams = append(s.Streams, added)
	return options, nil
}

func (c *call) disableStream(t *table, s *settings) error {
	if t.enabledStream() == nil {
		return invalid("Table %s has no stream to disable", t.name)
	}
	last := &s.Streams[len(s.Streams)-1]
	last.Ended = max(c.streamTime(t), last.Began)
	return nil
}

// tableStream is a stream that can be read. It has the changes after the time start, up to and including the time Ended.
type tableStream struct {
	stream
	t     *table
	start int64
}

// streams returns those of the table that its present log has. A restored table has a new log, so its stream begins
// again, under another ARN.
func (t *table) streams() (list []tableStream) {
	if t.Log == nil {
		return nil
	}
	beginning := changes.Beginning(t.Log).Time
	for _, s := range t.settings.Streams {
		start := s.Began
		if s.First || s.Began < beginning {
			start = beginning
			s.Began = t.Log.Began
		}
		if s.Ended == 0 || s.Ended > start {
			list = append(list, tableStream{s, t, start})
		}
	}
	return list
}

func (s *tableStream) label() string {
	return time.UnixMicro(s.Began).UTC().Format("2006-01-02T15:04:05.000")
}
func (s *tableStream) arn() string { return s.t.arn() + "/stream/" + s.label() }

func (s *tableStream) shardID(shard int) string {
	return fmt.Sprintf("shardId-%020d-%08x", s.Began/1000, shard)
}

func (s *tableStream) shard(id string) (int, error) {
	for shard := range s.t.Log.Streams {
		if s.shardID(shard) == id {
			return shard, nil
		}
	}
	return 0, failf(notFound, "Requested resource not found: the stream has no shard %.100s", id)
}

func parseStreamARN(parameter, arn string) (tableName, label string, _ error) {
	tableName, rest, ok := parseARN(arn)
	label, isStream := strings.CutPrefix(rest, "stream/")
	if !ok || !isStream {
		return "", "", invalid("Invalid %s: %.400q is not the ARN of a stream", parameter, arn)
	}
	return tableName, label, nil
}

func (s *Service) stream(arn string) (*tableStream, error) {
	name, label, err := parseStreamARN("StreamArn", arn)
	if err != nil {
		return nil, err
	}
	t, err := s.table(name)
	if err != nil {
		return nil, err
	}
	for _, found := range t.streams() {
		if found.label() == label {
			return &found, nil
		}
	}
	return nil, failf(notFound, "Requested resource not found: Stream: %.400s not found", arn)
}

type listStreamsRequest struct {
	TableName, ExclusiveStartStreamArn *string
	Limit                              *int
}

func (c *call) listStreams(r *listStreamsRequest) (any, error) {
	limit, err := limitOf(r.Limit, maxListed)
	var afterName, afterLabel string
	if r.ExclusiveStartStreamArn != nil && err == nil {
		afterName, afterLabel, err = parseStreamARN("ExclusiveStartStreamArn", *r.ExclusiveStartStreamArn)
	}
	tables := make([]*table, 1)
	if r.TableName == nil {
		tables = c.allTables()
	} else if err == nil {
		tables[0], err = c.table(*r.TableName)
	}
	if err != nil {
		return nil, err
	}
	list := []fields{}
	for _, t := range tables {
		for _, s := range t.streams() {
			if cmp.Or(strings.Compare(t.name, afterName), strings.Compare(s.label(), afterLabel)) > 0 {
				list = append(list, fields{"StreamArn": s.arn(), "StreamLabel": s.label(), "TableName": t.name})
			}
		}
	}
	if len(list) > limit {
		return fields{"Streams": list[:limit], "LastEvaluatedStreamArn": list[limit-1]["StreamArn"]}, nil
	}
	return fields{"Streams": list}, nil
}

type describeStreamRequest struct {
	StreamArn, ExclusiveStartShardID string
	Limit                            *int
	ShardFilter                      *struct {
		Type    *string
		ShardID string
	}
}

// The lengths of a shard's id that DynamoDB allows.
const minShardID, maxShardID = 28, 65

func (c *call) describeStream(r *describeStreamRequest) (any, error) {
	s, err := c.stream(r.StreamArn)
	if err != nil {
		return nil, err
	}
	limit, err := limitOf(r.Limit, maxListed)
	if filter := r.ShardFilter; filter != nil && err == nil {
		_, err = required("ShardFilter.Type", filter.Type, "CHILD_SHARDS")
		err = cmp.Or(err, checkLength("ShardFilter.ShardId", len(filter.ShardID), minShardID, maxShardID))
	}
	if err != nil {
		return nil, err
	}
	status, numbers := "ENABLED", fields{"StartingSequenceNumber": behind(s.start).String()}
	if s.Ended != 0 {
		status, numbers["EndingSequenceNumber"] = "DISABLED", behind(s.Ended).String()
	}
	shards := []fields{}
	for shard := range s.t.Log.Streams {
		if id := s.shardID(shard); id > r.ExclusiveStartShardID && r.ShardFilter == nil { // shards never split, so none is a child
			shards = append(shards, fields{"ShardId": id, "SequenceNumberRange": numbers})
		}
	}
	d := fields{
		"StreamArn": s.arn(), "StreamLabel": s.label(), "StreamStatus": status, "StreamViewType": s.View, "TableName": s.t.name,
		"CreationRequestDateTime": seconds(s.Began), "KeySchema": describeKey(s.t.settings.Key), "Shards": shards,
	}
	if len(shards) > limit {
		d["Shards"], d["LastEvaluatedShardId"] = shards[:limit], shards[limit-1]["ShardId"]
	}
	return fields{"StreamDescription": d}, nil
}

// dropOldStreams removes the streams that were disabled before the retention.
func (c *call) dropOldStreams(t *table) error {
	oldest := c.exec.Cluster().Timestamp() - streamRetention.Microseconds()
	isOld := func(s stream) bool { return s.Ended != 0 && s.Ended < oldest }
	if !slices.ContainsFunc(t.settings.Streams, isOld) {
		return nil
	}
	return c.alter(t.name, func(_ *table, s *settings) ([]cql.Property, error) {
		s.Streams = slices.DeleteFunc(s.Streams, isOld)
		return nil, nil
	})
}
