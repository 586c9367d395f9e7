//go:build gocql1 || gocql2

package main

import (
	"encoding/hex"
	"errors"
	"fmt"
	"math/big"
	"net"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"gopkg.in/inf.v0"
)

var session *cqlSession

func connect(j *job) (err error) {
	if session != nil {
		session.Close()
	}
	c := newCluster(j.Host)
	c.Port, c.ProtoVersion, c.Keyspace, c.NumConns = j.Port, j.Protocol, "shop", 1
	c.Timeout, c.ConnectTimeout = time.Minute, time.Minute
	c.HostFilter, c.DisableInitialHostLookup = onlyHosts(j.Host), true
	c.Events.DisableSchemaEvents = true
	session, err = c.CreateSession()
	return err
}

func (j *job) insert() string {
	return j.Statement + "(?" + strings.Repeat(", ?", len(j.Columns)-1) + ")"
}

var write = ways{
	"prepared": func(j *job) error {
		return inTurn(j.values(), func(row []any) error { return session.Query(j.insert(), row...).Exec() })
	},
	"literals": func(j *job) error {
		return inTurn(j.Texts, func(text string) error { return session.Query(text).Exec() })
	},
	"logged batch":   func(j *job) error { return inBatches(j, true) },
	"unlogged batch": func(j *job) error { return inBatches(j, false) },
	"concurrent": func(j *job) error {
		var running sync.WaitGroup
		errs := make([]error, len(j.Rows))
		for i, row := range j.values() {
			running.Go(func() { errs[i] = session.Query(j.insert(), row...).Exec() })
		}
		running.Wait()
		return errors.Join(errs...)
	},
}

func inBatches(j *job, isLogged bool) error {
	return inTurn(slices.Collect(slices.Chunk(j.values(), batchRows)), func(rows [][]any) error {
		batch := session.NewBatch(unlogged)
		if isLogged {
			batch.Type = logged
		}
		for _, row := range rows {
			batch.Query(j.insert(), row...)
		}
		return session.ExecuteBatch(batch)
	})
}

var read = ways{
	"iterator": func(j *job) error { return scan(j, session.Query(j.Statement, j.Run).PageSize(j.PageSize).Iter(), -1) },
	"page state": func(j *job) error {
		for state := []byte(nil); ; {
			iter := session.Query(j.Statement, j.Run).PageSize(j.PageSize).PageState(state).Iter()
			state = iter.PageState()
			if err := scan(j, iter, -1); err != nil || len(state) == 0 {
				return err
			}
		}
	},
}

var first = ways{
	// Query.Scan reports ErrNotFound if the first page is empty.
	"first page": func(j *job) error {
		return scan(j, session.Query(j.Statement, j.Run).PageSize(j.PageSize).PageState(nil).Iter(), 1)
	},
}

// scan reports rows until the limit, which is -1 for all.
func scan(j *job, iter *cqlIter, limit int) error {
	for ; limit != 0; limit-- {
		columns := iter.Columns()
		targets := make([]any, len(columns))
		for i, c := range columns {
			targets[i] = reflect.New(reflect.PointerTo(goType(j.typeOf(c.Name)))).Interface()
		}
		if !iter.Scan(targets...) {
			break
		}
		row := map[string]any{}
		for i, c := range columns {
			row[c.Name] = fromDriver(j.typeOf(c.Name), reflect.ValueOf(targets[i]).Elem().Elem())
		}
		j.report(row)
	}
	return iter.Close()
}

// scalars are the Go types of the CQL types that are not strings.
var scalars = map[string]any{
	"tinyint": int8(0), "smallint": int16(0), "int": 0, "bigint": int64(0), "varint": new(big.Int), "decimal": new(inf.Dec),
	"float": float32(0), "double": 0.0, "boolean": false, "blob": []byte{}, "uuid": cqlUUID{}, "timeuuid": cqlUUID{},
	"inet": net.IP{}, "date": time.Time{}, "timestamp": time.Time{}, "time": time.Duration(0), "duration": cqlDuration{},
}

func goType(t *valueType) reflect.Type {
	switch t.Kind {
	case "text", "ascii":
		return reflect.TypeFor[string]()
	case "list", "set", "vector":
		return reflect.SliceOf(goType(t.Of[0]))
	case "map":
		return reflect.MapOf(goType(t.Of[0]), goType(t.Of[1]))
	case "tuple", "udt":
		fields := make([]reflect.StructField, len(t.Of))
		for i, of := range t.Of {
			fields[i] = reflect.StructField{Name: fmt.Sprint("F", i), Type: reflect.PointerTo(goType(of))}
		}
		for i, name := range t.Fields {
			fields[i].Tag = reflect.StructTag(`cql:"` + name + `"`)
		}
		return reflect.StructOf(fields)
	}
	return reflect.TypeOf(scalars[t.Kind])
}

// toDriver returns a pointer, which is nil for null.
func toDriver(t *valueType, v any) any { return pointerTo(t, v).Interface() }

func pointerTo(t *valueType, v any) reflect.Value {
	p := reflect.New(goType(t))
	to := p.Elem()
	parts, _ := v.([]any)
	switch {
	case v == nil:
		return reflect.Zero(p.Type())
	case t.Of == nil:
		to.Set(reflect.ValueOf(parse(t.Kind, v.(string))).Convert(to.Type()))
	case t.Kind == "map":
		to.Set(reflect.MakeMap(to.Type()))
		for _, pair := range parts {
			to.SetMapIndex(pointerTo(t.Of[0], pair.([]any)[0]).Elem(), pointerTo(t.Of[1], pair.([]any)[1]).Elem())
		}
	case to.Kind() == reflect.Struct:
		for i, field := range parts {
			to.Field(i).Set(pointerTo(t.Of[i], field))
		}
	default:
		to.Set(reflect.MakeSlice(to.Type(), len(parts), len(parts)))
		for i, element := range parts {
			to.Index(i).Set(pointerTo(t.Of[0], element).Elem())
		}
	}
	return p
}

const secondsOfADay = 24 * 60 * 60

func parse(kind, s string) any {
	switch kind {
	case "text", "ascii":
		return s
	case "varint":
		n, _ := new(big.Int).SetString(s, 10)
		return n
	case "decimal":
		d, _ := new(inf.Dec).SetString(s)
		return d
	case "float", "double":
		return must(strconv.ParseFloat(s, 64))
	case "boolean":
		return s == "true"
	case "blob":
		return must(hex.DecodeString(s))
	case "uuid", "timeuuid":
		return must(parseUUID(s))
	case "inet":
		return net.ParseIP(s)
	case "date":
		return time.Unix(must(strconv.ParseInt(s, 10, 64))*secondsOfADay, 0)
	case "timestamp":
		return time.UnixMilli(must(strconv.ParseInt(s, 10, 64)))
	case "duration":
		var d cqlDuration
		must(fmt.Sscan(s, &d.Months, &d.Days, &d.Nanoseconds))
		return d
	}
	return must(strconv.ParseInt(s, 10, 64))
}

func fromDriver(t *valueType, v reflect.Value) any {
	parts := []any{}
	switch {
	case !v.IsValid():
		return nil
	case t.Of == nil:
		return show(t.Kind, v.Interface())
	case t.Kind == "map":
		for key, value := range v.Seq2() {
			parts = append(parts, []any{fromDriver(t.Of[0], key), fromDriver(t.Of[1], value)})
		}
	case v.Kind() == reflect.Struct:
		for i, of := range t.Of {
			parts = append(parts, fromDriver(of, v.Field(i).Elem()))
		}
	default:
		for _, element := range v.Seq2() {
			parts = append(parts, fromDriver(t.Of[0], element))
		}
	}
	return parts
}

func show(kind string, value any) string {
	switch v := value.(type) {
	case []byte:
		return hex.EncodeToString(v)
	case time.Duration:
		return fmt.Sprint(int64(v))
	case cqlDuration:
		return fmt.Sprint(v.Months, v.Days, v.Nanoseconds)
	case time.Time:
		if kind == "date" {
			return fmt.Sprint(v.Unix() / secondsOfADay)
		}
		return fmt.Sprint(v.UnixMilli())
	}
	return fmt.Sprint(value)
}
