package doctor

// otherClusters reports the members that have met a second cluster, and keep serving.
func (d *Diagnosis) otherClusters(c *Cluster) {
	for _, m := range c.Members {
		if v := m.Vitals; v != nil {
			d.check("other-cluster", v.OtherCluster != "", Warning, m.Address,
				"has met another cluster within the last minute", v.OtherCluster)
		}
	}
}
