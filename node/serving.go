package node

// cannotServe returns why clients should use another node. It returns nil if this node can serve, or if no other node
// is likely to do better. It is cheap, and never waits for the disk or the network.
func (n *instance) cannotServe() error {
	switch c := n.cluster; {
	case c == nil:
		return nil
	case c.Unhealthy(c.self):
		return errUnhealthy
	default:
		return c.health.Contact.Err()
	}
}
