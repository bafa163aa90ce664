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
