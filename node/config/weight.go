package config

import (
	"math"
	"strconv"
)

// UsualTokens is how many tokens a weight of 1 stands for, and maxTokens the most that a node has.
const UsualTokens, maxTokens = 16, 1024

func (c *Config) goodWeight() bool {
	w, err := strconv.ParseFloat(c.Weight, 64)
	return c.Weight == "" || err == nil && (w == 0 || w >= 1.0/UsualTokens && w <= maxTokens/UsualTokens)
}

// Tokens is how many tokens the node is to have; ok is false where that follows from its machine.
func (c *Config) Tokens() (tokens int, ok bool) {
	if c.NumTokens > 0 || c.Weight == "" {
		return c.NumTokens, c.NumTokens > 0
	}
	w, err := strconv.ParseFloat(c.Weight, 64)
	return int(math.Round(w * UsualTokens)), err == nil
}

// FirstTokens is how many it founds a cluster with, or asks for before it knows the others. One of weight 0 gives its token up once there is somebody to have it.
func (c *Config) FirstTokens() int {
	if tokens, ok := c.Tokens(); ok {
		return max(tokens, 1)
	}
	return UsualTokens
}
