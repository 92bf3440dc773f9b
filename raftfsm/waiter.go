package raftfsm

// Waiter gets the result of a proposal. Its methods run on the goroutine that applies entries, or on
// one that notices a failure. They must not block, and must not propose.
type Waiter interface {
	// Answer is called once, with the results of Propose.
	Answer(resp any, err error)
	// Flush is called when all proposals that were applied together have their answers. So the
	// answers to one client can be sent together.
	Flush()
}

type result struct {
	resp any
	err  error
}

// resultChan is the Waiter of a goroutine. Its capacity is 1.
type resultChan chan result

// Answer implements Waiter.
func (c resultChan) Answer(resp any, err error) { c <- result{resp, err} }

// Flush implements Waiter.
func (resultChan) Flush() {}

// fail answers the proposal with an error.
func (pr *proposal) fail(err error) {
	pr.waiter.Answer(nil, err)
	pr.waiter.Flush()
}
