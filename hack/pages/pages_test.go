package pages

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

const sample = "# A page, *with* `code`\n" +
	"See [that](other/README.md#a-part), `headroom-node status` and `[not](a link)`.\n" +
	"```console run\n$ headroom-node certs init\nprinted\n$ headroom-node run \\\n    --node-id 1  # on machine 1\n```\n" +
	"```yaml file=node.yaml\nnode-id: 1\n```\n" +
	"```sh by=hack/x.sh\n# a comment\nfor i in 1 2; do headroom-node check --node-id $i; done\n```\n"

func TestPagesAreTakenApart(t *testing.T) {
	p := Parse("README.md", sample)
	if len(p.Blocks) != 3 || !p.Blocks[0].HasTag("run") || p.Blocks[1].TagValue("file") != "node.yaml" || p.Blocks[2].TagValue("by") != "hack/x.sh" {
		t.Fatalf("blocks and marks: %+v", p.Blocks)
	}
	f := func(what string, got, want any) {
		t.Helper()
		if d := cmp.Diff(want, got); d != "" {
			t.Errorf("%s (-want +got):\n%s", what, d)
		}
	}
	f("console", p.Blocks[0].Commands(), []Command{{4, "headroom-node certs init"}, {6, "headroom-node run --node-id 1  # on machine 1"}})
	f("no shell", p.Blocks[1].Commands(), []Command(nil))
	f("sh", p.Blocks[2].Commands(), []Command{{14, "for i in 1 2; do headroom-node check --node-id $i; done"}})
	f("links", p.Links(), []Command{{2, "other/README.md#a-part"}})
	f("spans", p.CodeSpans(), []Command{{1, "code"}, {2, "headroom-node status"}, {2, "[not](a link)"}})
	f("anchors", p.Anchors(), []string{"a-page-with-code"})
}

func TestInvocations(t *testing.T) {
	f := func(line string, want ...Invocation) {
		t.Helper()
		if d := cmp.Diff(want, Invocations(line)); d != "" {
			t.Errorf("%s (-want +got):\n%s", line, d)
		}
	}
	f("ls")
	f("bin/headroom-loadgen run a.yaml --fault 'kill node3 @5s' > out.txt  # a comment", Invocation{"loadgen", []string{"run", "a.yaml", "--fault", "kill node3 @5s"}})
	f("for i in 1; do headroom-node run --node-id $i; done; headroom-node status | head", Invocation{"node", []string{"run", "--node-id", "$i"}},
		Invocation{"node", []string{"status"}})
}
