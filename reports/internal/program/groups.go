package program

import "headroom/workloads/command"

// verbGroups sorts the commands by task. The help lists any others last.
var verbGroups = []command.Group{
	{Title: "read results", Names: "html terminal summary serve"},
	{Title: "compare and check runs", Names: "compare trend verify"},
	{Title: "export", Names: "png svg pdf md csv"},
}
