//go:build race

package testmark

const raceDetector = true
