package main

import (
	"errors"
	"sync/atomic"

	"github.com/microsoft/durabletask-go/task"
)

// The first replays have incompatible code. This needs a hub that holds instances, so it is not listed.
func holding(s *server) {
	var runs atomic.Int32
	defer s.worker(functions{"plusOne": plusOne, "order": func(ctx *task.OrchestrationContext) (any, error) {
		switch runs.Add(1) {
		case 2:
			return nil, errors.New("this release fails in replay")
		case 3:
			return "too early", nil
		case 4:
			return "renamed", ctx.CallActivity("plusTwo").Await(nil)
		case 5:
			return "replaced", ctx.CreateTimer(0).Await(nil)
		}
		var number int
		err := ctx.CallActivity("plusOne", task.WithActivityInput(1)).Await(&number)
		return number, err
	}})()
	same(s.output(s.start("order")), "2")
}
