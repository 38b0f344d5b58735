// Package address holds the address of a system under test, which may contain a password, as in
// "redis://user:password@host". Package target parses the address.
//
// An Address or Secret is masked whenever it is printed, logged, marshalled or compared. Only
// Reveal returns the password.
package address

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// MaskedPlaceholder is the placeholder that replaces a password.
const MaskedPlaceholder = "***"

// Secret is a string that is masked when it is printed or marshalled. The zero value is empty.
type Secret struct {
	text *secretText // a pointer, because fmt bypasses the methods of a Secret in an unexported field
}

// maxFormerTexts bounds the former texts of a renewable Secret that Hide masks. They may still be valid.
const maxFormerTexts = 8

type secretText struct {
	read func() string // nil if the text never changes

	mu    sync.Mutex // guards texts
	texts []string   // the current text is the last
}

// NewSecret returns a Secret that holds text.
func NewSecret(text string) Secret { return NewRenewableSecret(text, nil) }

// NewRenewableSecret returns a Secret whose text can change, like a token that expires. Each Reveal calls read, and
// keeps the previous text if the result is empty. If the first text is empty, the Secret stays empty.
func NewRenewableSecret(first string, read func() string) Secret {
	if first == "" {
		return Secret{}
	}
	return Secret{&secretText{read: read, texts: []string{first}}}
}

// Reveal returns the unmasked text. Call it for each login, because the text may have been renewed.
func (s Secret) Reveal() string {
	t := s.text
	if t == nil {
		return ""
	}
	var latest string
	if t.read != nil {
		latest = t.read()
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	if latest != "" && latest != t.texts[len(t.texts)-1] {
		t.texts = append(t.texts[max(0, len(t.texts)-maxFormerTexts):], latest)
	}
	return t.texts[len(t.texts)-1]
}

// Hide masks the secret in text, including its former values.
func (s Secret) Hide(text string) string {
	if s.Reveal() == "" {
		return text
	}
	s.text.mu.Lock()
	defer s.text.mu.Unlock()

	// Longer values go first, because they may contain shorter ones.
	for _, secret := range slices.SortedFunc(slices.Values(s.text.texts), func(a, b string) int { return len(b) - len(a) }) {
		text = strings.ReplaceAll(text, secret, MaskedPlaceholder)
	}
	return text
}

// Empty reports whether the secret is empty.
func (s Secret) Empty() bool { return s.text == nil }

// String implements fmt.Stringer.
func (s Secret) String() string {
	if s.text == nil {
		return ""
	}
	return MaskedPlaceholder
}

// Format implements fmt.Formatter for every verb.
func (s Secret) Format(f fmt.State, _ rune) { fmt.Fprint(f, s.String()) }

// MarshalText implements encoding.TextMarshaler.
func (s Secret) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// Address is a target's address as the user gave it. It prints with its secrets masked.
type Address struct {
	masked string
	raw    Secret
}

// New returns the Address for text.
func New(text string) Address {
	return Address{masked: maskSpans(text, addressSecrets(text)), raw: NewSecret(text)}
}

// Reveal returns the original address, including its secrets.
func (a Address) Reveal() string { return a.raw.Reveal() }

// String returns the text with its password masked.
func (a Address) String() string { return a.masked }

// Format implements fmt.Formatter: %q quotes, every other verb prints String.
func (a Address) Format(f fmt.State, verb rune) {
	text := a.masked
	if verb == 'q' {
		text = strconv.Quote(text)
	}
	fmt.Fprint(f, text)
}

// MarshalText implements encoding.TextMarshaler.
func (a Address) MarshalText() ([]byte, error) { return []byte(a.masked), nil }

// MaskedArgs is a command line that is stored in a JSON document. Its secrets are masked both when it is
// marshalled and when it is unmarshalled.
type MaskedArgs []string

// MarshalJSON implements json.Marshaler.
func (a MaskedArgs) MarshalJSON() ([]byte, error) {
	if a == nil {
		return []byte("null"), nil
	}
	return json.Marshal(MaskArgs(a))
}

// UnmarshalJSON implements json.Unmarshaler.
func (a *MaskedArgs) UnmarshalJSON(text []byte) error {
	var words []string
	if err := json.Unmarshal(text, &words); err != nil || words == nil {
		return err
	}
	*a = MaskArgs(words)
	return nil
}

// MaskedAddress is a target's address that is stored in a document. Like MaskedArgs, it is masked in both directions.
type MaskedAddress string

// MarshalText implements encoding.TextMarshaler.
func (a MaskedAddress) MarshalText() ([]byte, error) { return []byte(New(string(a)).masked), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (a *MaskedAddress) UnmarshalText(text []byte) error {
	*a = MaskedAddress(New(string(text)).masked)
	return nil
}
