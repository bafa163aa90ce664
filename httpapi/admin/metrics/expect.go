package metrics

import "github.com/bucket-relay/bucket-relay/httpapi"

// Only an overdue sender has a series of its own, so that a healthy fleet adds none.
var (
	metricExpectSenders = gauge("expect_senders", "Senders that must have delivered a file for an entry of `expect`.", "expect")
	metricExpectMissing = gauge("expect_missing_senders", "Senders whose expected file is overdue.", "expect")
	metricExpectUnknown = gauge("expect_unknown", "1 if the member does not know whether an expected file has arrived, or if no site matches `from`.", "expect")
	metricExpectOverdue = gauge("expect_overdue", "Always 1. There is one series for each sender whose expected file is overdue. The sender * stands for any sender.", "expect", "sender")
)

func (s scrape) expectation(e httpapi.Expectation) {
	if e.State == httpapi.ExpectPending { // zeros would be wrong
		return
	}
	s.emit(metricExpectSenders, float64(e.Senders), e.Name)
	s.emit(metricExpectMissing, float64(len(e.Missing)), e.Name)
	s.emit(metricExpectUnknown, boolValue(e.State == httpapi.ExpectUnknown || len(e.Unknown) > 0), e.Name)
	for _, sender := range e.Missing {
		s.emit(metricExpectOverdue, 1, e.Name, sender)
	}
}
