package bench

import (
	"slices"
	"time"
)

// Defaults that the help of `nodedb bench` shows.
const (
	DefaultDriver       = driverLean
	DefaultFillInFlight = loadInFlight // writes in flight while a table is filled
)

// Drivers lists the values of Options.Driver.
func Drivers() []string { return slices.Clone(drivers) }

// Distributions lists the values of Options.Keys.
func Distributions() []string { return slices.Clone(distributions) }

// Seconds converts a number of seconds to a duration.
func Seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }
