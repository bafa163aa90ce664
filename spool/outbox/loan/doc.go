// Package loan lets a queue send the original of a copied file before the file has a private copy.
//
// A [Loan] is a queue entry without content. Its lender, which is the copier of package copydir, keeps the original open.
// The sender borrows the original for one upload. The inbox publishes the file only after the lender has confirmed that the
// original is unchanged. A loan ends in one of three ways:
//
//	delivered  the queue removes the entry, and no copy is ever written
//	filled     the lender replaces the entry with a private copy, which keeps the entry's id
//	withdrawn  the lender cannot make that copy, and the queue drops the entry
//
// A [Set] presents the loans in the directories of the queues as regular files, so the outbox moves, counts and removes
// them like other files. Only [Loan.Borrow] reads a loan. Any other reader gets [ErrPending] until the loan is filled.
// In an outbox that was replaced, a loan has no lender, and readers get [ErrOrphaned].
//
// The package does not decide which files are lent, or when they are filled.
//
// # On disk
//
// The entry is a symbolic link whose target is no path. A program that does not know loans therefore finds no content,
// instead of a wrong content:
//
//	<queue>/<id>.<name> -> lent <size> <mtime in nanoseconds> <mode in octal> <note of the lender>
//	<queue>/<id>.<name> -> withdrawn <the same fields>
//	.relay/has-loans       a flag file; without it, a start does not read the links in the queues
package loan
