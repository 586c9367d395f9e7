package eval

import (
	"math"
	"testing"
)

// The expected values are PostgreSQL's.
func TestPowersNearTheEndsOfTheRange(t *testing.T) {
	for _, c := range [][3]float64{
		{0.56, 1140.1, 8.11277795828526e-288}, {0.56, -1220.1, 1.7210292429866925e+307}, {0.56, 1250.3, 1.44374391e-315},
		{1.7, 1337.2, 1.4331698625852729e+308}, {1.7, -1337.2, 6.97753997000827e-309}, {-1.7, 1335, -4.4597451307413733e+307},
		{1e300, 1.02, 1.0000000000000123e+306}, {1e-160, -1.9, 9.999999999999673e+303},
	} {
		if got := floatPower(c[0], c[1]); math.Abs(got/c[2]-1) > 1e-15 {
			t.Errorf("pow(%v, %v) = %v, want %v", c[0], c[1], got, c[2])
		}
	}
}
