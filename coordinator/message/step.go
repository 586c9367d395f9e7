package message

// Step is one partition's message in a step of a round, and a replica's answer to it.
type Step struct {
	Prepare *PrepareMessage
	Propose *ProposalMessage // of an accept or a commit

	Promise  *PrepareReply
	Accepted AcceptReply
}
