package dial

import "github.com/bucket-relay/bucket-relay/spool/retry"

// RetryPolicy returns the policy for a request that has failed over a link that may be metered. The
// policy depends on whether the attempt has cost a handshake; see [Connected].
func RetryPolicy(err error) retry.Policy {
	if Connected(err) {
		return retry.Rejected
	}
	return retry.Offline
}
