package httpapi

import (
	"errors"

	"github.com/bucket-relay/bucket-relay/spool"
)

// Errors shared with inboxes. Package spool defines the other inbox errors.
var (
	// ErrTooLarge is returned when a body exceeds the size limit. It is final.
	ErrTooLarge = spool.ErrTooLarge
	// ErrShort is returned when fewer bytes arrived than were announced.
	ErrShort = spool.ErrShort
	// ErrUnavailable is returned while a component is opening or closing. It is worth retrying.
	ErrUnavailable = spool.ErrUnavailable
	// ErrBadName is returned when a file name is invalid. It is final.
	ErrBadName = spool.ErrName
	// ErrDigest is returned when the content does not match its digest.
	ErrDigest = spool.ErrDigest
	// ErrDigestConflict is returned when an idempotency key was already used for a different file.
	ErrDigestConflict = spool.ErrDigestConflict
	// ErrNameTaken is returned when the inbox already has a file of the same name.
	ErrNameTaken = spool.ErrNameTaken
	// ErrUnwritable is returned when the inbox cannot write to the path of a file, but accepts other files. It is final.
	ErrUnwritable = spool.ErrUnwritable
	// ErrFull is returned when a disk of the node is full. It is worth retrying.
	ErrFull = spool.ErrFull
	// ErrUnderWay is returned when an upload with the same idempotency key is in progress.
	ErrUnderWay = spool.ErrInFlight
	// ErrIO is returned when a disk operation has failed on the node.
	ErrIO = spool.ErrIO
	// ErrInDoubt is returned when a file may or may not have been published.
	ErrInDoubt = spool.ErrInDoubt
	// ErrUnknownUpload is returned when the inbox has no record of an upload.
	ErrUnknownUpload = spool.ErrUnknown
)

// Errors that are detected before a request reaches an inbox or a node.
var (
	// ErrBadHeader is returned when a header or the framing of a batch is malformed. It is final.
	ErrBadHeader = errors.New("bad header")
	// ErrBadBody is returned when the body of an admin request is not the expected JSON document.
	ErrBadBody = errors.New("malformed request body")
	// ErrBadQuery is returned when a query parameter is malformed, repeated or unknown.
	ErrBadQuery = errors.New("invalid query parameter")
	// ErrEncodedBody is returned for a body with a Content-Encoding, which is not supported.
	ErrEncodedBody = errors.New("unsupported content encoding")
	// ErrWrongCluster is returned when the collector does not serve the intended cluster. The
	// sender should check its table again.
	ErrWrongCluster = errors.New("not an inbox of this cluster")
	// ErrWrongCollector is returned when a request is meant for another collector that previously
	// had this address.
	ErrWrongCollector = errors.New("request is for another inbox")
	// ErrAfterUnknown is returned when an inbox has no record of the file that must precede an upload.
	// The sender should send its earlier files again.
	ErrAfterUnknown = errors.New("the inbox has no record of the sender's previous file")
	// ErrPatchRejected is returned when a collector cannot build a file from a patch. Send the whole file.
	ErrPatchRejected = errors.New("the patch cannot be applied")
	// ErrTooManyHops is returned when a file has passed through too many nodes, which indicates a
	// routing loop. It is final.
	ErrTooManyHops = errors.New("too many hops")
	// ErrTooSlow is returned when a body arrives below the minimum rate.
	ErrTooSlow = errors.New("body arrives too slowly")
	// ErrBusy is returned when a limit on concurrent work is reached.
	ErrBusy = errors.New("too many connections")
	// ErrNotFound is returned when the named resource does not exist.
	ErrNotFound = errors.New("not found")
	// ErrMethod is returned when the path does not support the method.
	ErrMethod = errors.New("method not allowed")
	// ErrStaticNetwork is returned when a request needs a consensus network, but the node reads its
	// table from a file.
	ErrStaticNetwork = errors.New("static network")
	// ErrForbiddenHost is returned when the Host of a request is not a name of this node, which may
	// indicate DNS rebinding.
	ErrForbiddenHost = errors.New("forbidden host")
	// ErrNoToken is returned when a request has no valid token.
	ErrNoToken = errors.New("no valid token")
	// ErrPlainOnly is returned when a collector does not support encryption and its address is not
	// in plain_from.
	ErrPlainOnly = errors.New("the peer does not support encryption, and its address is not in plain_from")
	// ErrOtherUser is returned when a node without a network key finds a local listener that may belong to another user.
	ErrOtherUser = errors.New("without a network key or plain_from, a node connects only to its own user and root")
	// ErrTokenOver is returned for a collector of a client node whose token is no longer valid.
	ErrTokenOver = errors.New("the token of the inbox's node is no longer valid")
	// ErrReconnect is joined to an error that a new connection may cure, because the caller may have a new certificate.
	ErrReconnect = errors.New("a new connection is needed")
	// ErrForbidden is returned when the caller lacks the required right.
	ErrForbidden = errors.New("not allowed")
	// ErrCrossOrigin is returned when a browser sends a change from a page of
	// another origin.
	ErrCrossOrigin = errors.New("cross-origin request")
)

// Errors of a consensus network.
var (
	// ErrNoLeader is returned when no leader is known, during an election or after a loss of
	// quorum. It is worth retrying. A change that was in flight may or may not have been made.
	ErrNoLeader = errors.New("no leader")
	// ErrNoQuorum is returned when the leader did not reach a quorum in time. Handle it like
	// ErrNoLeader.
	ErrNoQuorum = errors.New("no quorum")
	// ErrNotInNetwork is returned by a node that has not joined a network yet, or has left it.
	ErrNotInNetwork = errors.New("not in a network")
	// ErrClientOnly is returned by a client node for a request that needs a member.
	ErrClientOnly = errors.New("not a member of the network")
	// ErrConflict is returned when a resource has another owner or is in use.
	ErrConflict = errors.New("conflict")
	// ErrInvalid is returned when a value fails validation.
	ErrInvalid = errors.New("invalid")
	// ErrNoPort is returned when a collector cannot be assigned a port.
	ErrNoPort = errors.New("no free port")
	// ErrQuorumRisk is returned for a change that would leave the network without a quorum.
	ErrQuorumRisk = errors.New("the network would lose its quorum")
	// ErrOutdated is returned for a change that older nodes would not understand.
	ErrOutdated = errors.New("some nodes run an older version")
	// ErrWrongNetwork is returned for data that belongs to another network.
	ErrWrongNetwork = errors.New("another network")
	// ErrClone is returned to a site whose identity another running machine has used first.
	ErrClone = errors.New("clone of another machine")
	// ErrBadSnapshot is returned for a snapshot that is damaged, truncated or too new.
	ErrBadSnapshot = errors.New("bad snapshot")
	// ErrForeign is returned by a client when a response does not come from this API.
	ErrForeign = errors.New("the response is not from bucket-relay")
)
