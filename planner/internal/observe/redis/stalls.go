package redis

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"headroom/planner/internal/observe"
	"headroom/planner/requirements"
)

// readStalls adds the stalls in the server's slow log to sat. It returns the ID of the newest entry, or -1 if the log
// is empty. since is the result of the call before the watch. The seconds of stalls with a higher ID are added to
// sat.StallShare, which the caller must divide by the length of the watch. readStalls also sets s.slowLogHasGap.
func (s *redisServer) readStalls(sat *requirements.Saturation, since float64) (newest float64, err error) {
	const entryBytes, maxEntries, maxAge = 2 << 10, 128, 24 * 3600 // maxAge is in seconds
	limit := min(int(s.replyBudget())/entryBytes, maxEntries)
	replies, err := s.Request([]string{"SLOWLOG", "GET", strconv.Itoa(limit)})
	if err != nil {
		s.slowLogHasGap = true
		return 0, err
	}

	now := cmp.Or(s.Info.Sum("server_time_usec")/1e6, float64(time.Now().Unix()))
	entries := replies[0].Elements()
	newest = -1
	for _, entry := range entries {
		words := entry.Words() // the ID, the time, the microseconds, the list of arguments, and then the command
		if len(words) < 5 {
			continue
		}
		id := observe.ParseNumber(words[0])
		loggedAt := observe.ParseNumber(words[1])
		seconds := observe.ParseNumber(words[2]) / 1e6
		command := strings.ToLower(words[4])
		newest = max(newest, id)

		// MEMORY is left out, because the sampling of the keys sends that command.
		if seconds < requirements.StallSeconds || loggedAt < now-maxAge || command == "memory" {
			continue
		}

		sat.Stalls.Value++
		duringWatch := id > since
		if duringWatch {
			sat.StallShare += seconds
		}
		// The newest entries come first, so an earlier command is named only if the watch had no stall.
		mayBeNamed := duringWatch || sat.StallShare == 0
		if mayBeNamed && seconds > sat.LongestStall && requirements.CommandPattern.MatchString(command) {
			sat.LongestStall, sat.StallCommand = seconds, command
		}
	}

	// IDs are consecutive, so they show whether entries are missing. A log that was empty may start at any ID.
	read := float64(len(entries))
	isFull := len(entries) == limit || read == s.Config.Number("slowlog-max-len")
	isCutShort := newest-since > read && (since >= 0 || isFull)
	wasReset := newest < since
	threshold := s.Config["slowlog-log-slower-than"]
	isOff := threshold == "-1" || observe.ParseNumber(threshold) > 1e6*requirements.StallSeconds || s.Config["slowlog-max-len"] == "0"
	s.slowLogHasGap = replies[0].Err != nil || isOff || isCutShort || wasReset

	mayBeOff := threshold == "" && len(entries) == 0 // managed services hide the settings
	sat.Stalls.Known = !s.slowLogHasGap && !mayBeOff
	return newest, nil
}
