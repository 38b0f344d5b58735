package profile

import (
	"embed"
	"fmt"
	"slices"
	"strings"

	"headroom/workloads/text"
)

//go:embed shipped/*.yaml
var shippedProfiles embed.FS

// ShippedNames lists the shipped profiles.
func ShippedNames() []string { return text.FileStems(shippedProfiles, "shipped/*.yaml") }

// Load returns a shipped profile by its name, or reads a file. ref is a file if it
// ends in .yaml or has a slash.
func Load(ref string) (*Profile, error) {
	if slices.Contains(ShippedNames(), ref) {
		b, err := shippedProfiles.ReadFile("shipped/" + ref + ".yaml")
		if err != nil {
			panic("profile: embedded file cannot be read: " + err.Error())
		}
		return Parse(ref+".yaml", b)
	}
	if ref != text.Stdin && !strings.HasSuffix(ref, ".yaml") && !strings.Contains(ref, "/") {
		return nil, fmt.Errorf("no device profile %q: want one of %s, or a file that ends in .yaml", ref, strings.Join(ShippedNames(), ", "))
	}
	b, err := text.Read(ref, int64(profileFileKind.MaxBytes))
	if err != nil {
		return nil, fmt.Errorf("device profile %w", err)
	}
	return Parse(ref, b)
}
