//go:build !race

package virtualtime

const underRaceDetector = false
