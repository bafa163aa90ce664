package httpapi

import (
	"maps"

	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Structures maps sentences of a response to their structure, if they have names or commands.
type Structures map[string]message.Detail

// Renderer renders the sentences of one node for the operator of this node.
type Renderer interface {
	// Sentence returns a sentence and its structure as they read on this node. The Reason of either Detail is
	// empty if the sentence has no structure.
	Sentence(sentence string, structure message.Detail) (string, message.Detail)
}

// Add records the structure of one of this node's texts, and returns the sentence for the response. The response
// must be rendered before it is sent.
func (s *Structures) Add(t message.Text) string {
	sentence := t.String()
	if t.IsPlain() {
		return sentence
	}
	if *s == nil {
		*s = Structures{}
	}
	(*s)[sentence] = message.Detail{Reason: t}
	return sentence
}

// AddAll calls Add for each text.
func (s *Structures) AddAll(texts []message.Text) (sentences []string) {
	for _, t := range texts {
		sentences = append(sentences, s.Add(t))
	}
	return sentences
}

// Text returns a sentence with its structure, if it has one.
func (s Structures) Text(sentence string) message.Text {
	return message.First(s[sentence].Reason, message.Of(sentence))
}

// Render renders the sentences in the lists in place, and returns their new structures. It does not modify s.
func (s Structures) Render(r Renderer, lists ...[]string) Structures {
	// many dead letters may fail with one sentence
	next := Structures{}
	rendered := map[string]string{}
	for _, list := range lists {
		for i, sentence := range list {
			if _, known := rendered[sentence]; !known {
				text, structure := r.Sentence(sentence, s[sentence])
				rendered[sentence] = text
				if len(structure.Reason) > 0 {
					next[text] = structure
				}
			}
			list[i] = rendered[sentence]
		}
	}
	if len(next) == 0 {
		return nil
	}
	return next
}

// withOrigin returns the structures that name their node. Another node would take the others for its own.
func (s Structures) withOrigin() Structures {
	s = maps.Clone(s)
	maps.DeleteFunc(s, func(_ string, d message.Detail) bool { return d.Node == "" })
	return s
}
