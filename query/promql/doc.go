// Package promql answers PromQL queries over series tables, with Prometheus' own engine.
//
// Start reading at engine.go.
package promql
