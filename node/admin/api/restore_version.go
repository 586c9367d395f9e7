package api

// MajorityRestoreVersion is the cluster version from which a restore goes on without the replicas that are down.
const MajorityRestoreVersion = 17
