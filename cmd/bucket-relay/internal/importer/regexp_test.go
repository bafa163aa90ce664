package importer

import (
	"bytes"
	"encoding/json"
	"math/rand/v2"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

func TestTranslateRejectsUnsupportedSyntax(t *testing.T) {
	for _, test := range []struct{ source, flags, why string }{
		{`^(?=a)`, "", "lookahead"},
		{`(?<!a)b`, "", "lookbehind"},
		{`(a)\1`, "", `\1`},
		{`(?<x>a)\k<x>`, "", `\k`},
		{`\p{L}`, "u", `\p`},
		{`\u{1F600}`, "u", "not supported"},
		{`a{1001}`, "", "repeat"},
		{"\u212A", "i", "outside the characters"},
		{`a`, "v", "flag v"},
		{`[a`, "", "unterminated"},
	} {
		if out, err := translate(test.source, test.flags); err == nil || !strings.Contains(err.Error(), test.why) {
			t.Errorf("/%s/%s: %q, %v; want an error with %q", test.source, test.flags, out, err, test.why)
		}
	}
}

// pick returns one of the words.
func pick[T any](r *rand.Rand, words ...T) T { return words[r.IntN(len(words))] }

// randomExpression returns a JavaScript regular expression, which may be invalid.
func randomExpression(r *rand.Rand, depth int) string {
	var b strings.Builder
	for range 1 + r.IntN(4) {
		switch n := r.IntN(14); {
		case n < 5:
			b.WriteString(pick(r, "a", "B", "k", "s", ".", "-", "_", "1", "é", "ß", "µ", "ÿ", "À", "{", "}", "]", "/", " "))
		case n < 9:
			b.WriteString(pick(r, `\d`, `\D`, `\w`, `\W`, `\s`, `\S`, `\b`, `\B`, `\.`, `\/`, `\-`, `\a`, `\z`, `\A`, `\Q`, `\E`, `\C`, `\x41`, `\xe9`,
				`\u00E9`, `\u0041`, `\x4`, `\t`, `\^`, `\$`, `\}`, `\_`, `\h`))
		case n < 11:
			b.WriteString(randomClass(r))
		case n < 12 && depth > 0:
			b.WriteString(pick(r, "(", "(?:", "(?<n>") + randomExpression(r, depth-1) + ")")
		case n < 13 && depth > 0:
			b.WriteString(randomExpression(r, depth-1) + "|")
		default:
			b.WriteString(pick(r, "^", "$"))
			continue
		}
		if r.IntN(3) == 0 {
			b.WriteString(pick(r, "*", "+", "?", "*?", "{2}", "{1,}", "{0,2}", "{,2}", "{1,2}?"))
		}
	}
	return b.String()
}

func randomClass(r *rand.Rand) string {
	var b strings.Builder
	b.WriteString(pick(r, "[", "[", "[^"))
	for range r.IntN(5) {
		b.WriteString(pick(r, "a", "Z", "a-f", "A-Z", "0-9", "!-~", "Z-a", "é", "à-ÿ", `\d`, `\D`, `\w`, `\W`, `\s`, `\S`, `\b`, `\]`, `\\`, "[", "^", "-", ".", "&&",
			"[:alpha:", `\-`, `\x41-\x43`, "$", "(", `\w-a`, `.-\d`))
	}
	return b.String() + "]"
}

// randomName returns a name that a legacy uploader can send.
func randomName(r *rand.Rand) string {
	var b strings.Builder
	for range 1 + r.IntN(6) {
		b.WriteString(pick(r, "a", "b", "B", "K", "s", "S", "z", "Z", "1", "9", "_", "-", ".", "^", "]", "[", `\`, "{", "}", "~", "!", "$", ":", "&", "/", "\u00a0", "é", "É", "ß", "µ", "ÿ", "À", "×", "÷",
			"json", "{,2}"))
	}
	return strings.ReplaceAll(b.String(), "/", "+")
}

// TestTranslatedExpressionsMatchTheSameNames compares the matches of Node.js and Go.
func TestTranslatedExpressionsMatchTheSameNames(t *testing.T) {
	needNode(t)
	const seed = 1
	r := rand.New(rand.NewPCG(seed, seed))
	type question struct {
		Source, Flags string
		Names         []string
	}
	questions := make([]question, 20000)
	for i := range questions {
		q := question{Source: randomExpression(r, 2), Flags: pick(r, "", "", "i", "i", "m", "s", "u", "iu")}
		for range 12 {
			q.Names = append(q.Names, randomName(r))
		}
		questions[i] = q
	}
	var characters []string
	for c := '!'; c <= maxLegacyRune; c++ {
		characters = append(characters, string(c))
	}
	for _, class := range []string{`[\d-!-~a]`, `[^\s-a-f]`, `[a-\d-z]`, `[!-%-a]`, `[--a]`, `[\W\d-]`, `[]`, `[^]`, `[\S]`, `[^\S]`} {
		questions = append(questions, question{class, "", characters}, question{class, "i", characters})
	}
	input, err := json.Marshal(questions)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "node", "-e", `
		const questions = JSON.parse(require('fs').readFileSync(0));
		const answer = ({ Source, Flags, Names }) => { try { const re = new RegExp(Source, Flags); return Names.map((n) => re.test(n)); } catch { return null; } };
		process.stdout.write(JSON.stringify(questions.map(answer)));`)
	cmd.Stdin = bytes.NewReader(input)
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	var answers [][]bool
	if err := json.Unmarshal(out, &answers); err != nil {
		t.Fatal(err)
	}
	legal, translated, matched := 0, 0, 0
	for i, q := range questions {
		if answers[i] == nil {
			continue // not a valid expression
		}
		legal++
		text, err := translate(q.Source, q.Flags)
		if err != nil {
			continue
		}
		translated++
		re := regexp.MustCompile(text)
		for j, name := range q.Names {
			if got, want := re.MatchString(name), answers[i][j]; got != want {
				t.Errorf("/%s/%s, translated to %s, on %q: got %v, JavaScript returns %v", q.Source, q.Flags, text, name, got, want)
			} else if want {
				matched++
			}
		}
	}
	t.Logf("%d expressions, %d of them translated, %d matches", legal, translated, matched)
	if translated < legal*9/10 || matched < legal {
		t.Errorf("of %d expressions only %d were translated, with %d matches", legal, translated, matched)
	}
}
