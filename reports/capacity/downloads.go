package capacity

import (
	"bytes"
	"encoding/json"

	"headroom/planner/store/registry"
	"headroom/reports/page"
)

// downloadLinks returns links to the plan, its node configuration and the tables of d.
func downloadLinks(p *ReportInput, d *page.Document) []page.Block {
	var files, tables page.Downloads
	var compact bytes.Buffer
	if json.Compact(&compact, p.Content) == nil {
		files = append(files, page.Download{Name: "plan.json", Label: "Plan (JSON)", Data: compact.Bytes()})
	}
	if s, err := registry.Open(p.Store); err == nil && p.NodeConfig != "" {
		files = append(files, page.Download{Name: s.Traits().ConfigFile, Label: "Node configuration", Data: []byte(p.NodeConfig)})
	}
	for _, t := range d.Tables() {
		var csv bytes.Buffer
		if t.CSV(&csv) == nil {
			tables = append(tables, page.Download{Name: t.Name + ".csv", Label: t.Name + ".csv", Data: csv.Bytes()})
		}
	}
	return []page.Block{files, tables}
}
