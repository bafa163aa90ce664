// Package message represents reasons and remedies as data, and renders them for the node that shows them.
//
// The code that detects a problem does not know who will read about it. It knows a collector only by its id, and its
// remedy may be shown on another node. It therefore builds a [Text] with [Format], in which each name is a [Subject]
// and each step is a [Command]:
//
//	message.Format("restore %s, or run %s", message.Collector(id, ""), message.Run("queue move", message.Queue(name)))
//
// A [Detail] holds the two texts of a condition, and travels with it between nodes. [Place.Render] is the only
// function that decides how they read. No code needs to match or rewrite the result.
//
// Errors are data too. [Errorf] builds an error with a Text, and [OfError] and [Explain] return the Text of any error.
//
// All values are immutable after their construction. The package does no I/O.
package message
