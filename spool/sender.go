package spool

// Proof says how the sender of a file has authenticated itself. Its values are stored in ledgers.
type Proof byte

// The kinds of proof.
const (
	ProofUnavailable Proof = iota // the collector has no network key, so no sender can authenticate
	ProofNone                     // the sender presented no credentials
	ProofMember                   // the sender has the network key
	ProofToken                    // the sender presented a token, or a certificate that was issued for a token
)

// Sender describes the credentials with which a file was sent. Unlike [Arrival.Hops], it holds nothing
// that the sender merely states. The texts are empty unless Proof is ProofToken.
type Sender struct {
	Proof Proof
	Token string // id of the token
	Name  string // the name that the token was issued for; may be empty
	Node  string // id of the client node, if the sender presented a certificate
}

// The names of senders that have no name of their own. No node or site has a name that begins with an underscore.
const (
	// TokenSenderPrefix precedes the id of a token that was issued without a name.
	TokenSenderPrefix = "_token-"
	// NodeSenderPrefix precedes the id of a node whose name the collector does not know.
	NodeSenderPrefix = "_node-"
	// UnknownSender is the name of any other sender.
	UnknownSender = "_unknown"
)

// BySenderFlag is the name of a flag file in the directory .relay of an inbox. The file exists if
// the inbox had a directory for each sender when a node last opened it.
const BySenderFlag = "by-sender"
