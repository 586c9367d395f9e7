// Package main does the jobs of TestDriverValues, which values_program_test.go describes. A build tag chooses its driver:
// pgx, gocql1 or gocql2. Start reading at main.
package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"log"
	"maps"
	"os"
	"slices"
	"strings"
)

const batchRows = 16

type valueType struct {
	Kind   string
	Of     []*valueType
	Fields []string
}

type job struct {
	Do, Way, Host, Table, Statement, Run string
	Port, Protocol, PageSize             int
	Pause                                bool
	Rows                                 [][]any
	Texts                                []string
	Columns                              []struct {
		Name string
		Type *valueType
	}
}

type ways map[string]func(*job) error

var input = bufio.NewReader(os.Stdin)

// must ends the program after an error that is not the node's.
func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

func ask(command string) []byte {
	fmt.Println("do", command)
	return must(input.ReadBytes('\n'))
}

func (j *job) typeOf(name string) *valueType {
	for _, c := range j.Columns {
		if c.Name == name {
			return c.Type
		}
	}
	panic("unknown column " + name)
}

// values returns the job's rows as the driver accepts them.
func (j *job) values() (rows [][]any) {
	for _, row := range j.Rows {
		values := make([]any, len(row))
		for i, v := range row {
			values[i] = toDriver(j.Columns[i].Type, v)
		}
		rows = append(rows, values)
	}
	return rows
}

// report is called for each row that was read.
func (j *job) report(row map[string]any) {
	fmt.Printf("row %s\n", must(json.Marshal(row)))
	if j.Pause {
		ask("alter")
	}
	j.Pause = false
}

// inTurn stops at the first error.
func inTurn[T any](items []T, call func(T) error) error {
	for _, item := range items {
		if err := call(item); err != nil {
			return err
		}
	}
	return nil
}

func main() {
	names := func(w ways) []string { return slices.Sorted(maps.Keys(w)) }
	fmt.Printf("ways %s\n", must(json.Marshal(map[string]any{"write": names(write), "read": names(read), "first": names(first)})))
	maps.Copy(read, first)
	for {
		var j job
		if err := json.Unmarshal(ask("next"), &j); err != nil {
			log.Fatal(err)
		}
		if err := map[string]ways{"connect": {"": connect}, "write": write, "read": read}[j.Do][j.Way](&j); err != nil {
			fmt.Printf("fail %.2000s\n", strings.ReplaceAll(err.Error(), "\n", " | "))
		} else {
			fmt.Println("ok")
		}
	}
}
