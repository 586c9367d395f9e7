package api

// Usage shows where the time of one node goes.
type Usage struct {
	Seconds float64     `json:"seconds" doc:"length of the sample"`
	Cores   int         `json:"cores" doc:"cores that the node may use"`
	Classes []WorkUsage `json:"classes" doc:"the sums of each class"`
	Owners  []WorkUsage `json:"owners" doc:"each role and job in each class, the busiest first"`
}

// WorkUsage is the time of a class of work, or of one role or job in that class.
type WorkUsage struct {
	Class       string  `json:"class" enum:"short,bulk,maintenance,control"`
	Owner       string  `json:"owner,omitempty" doc:"a role or a maintenance job; absent for clients without a login"`
	Cores       float64 `json:"cores" doc:"mean cores in use during the sample; an estimate for the class short"`
	Waiting     float64 `json:"waiting" doc:"seconds of waiting per second of the sample, summed over all tasks"`
	CPUSeconds  float64 `json:"cpu_seconds" doc:"since the node started"`
	WaitSeconds float64 `json:"wait_seconds" doc:"since the node started"`
	Behind      bool    `json:"behind,omitempty" doc:"the job has fallen behind, and gets a larger share"`
}
