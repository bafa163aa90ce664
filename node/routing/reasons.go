package routing

// ReasonNoCluster is the Reason of a Decision when the expression returns nil or an empty list.
// The operator intends such a file to stay.
const ReasonNoCluster = "the expression returns no cluster"
