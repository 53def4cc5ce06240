package main

import (
	"os"

	"github.com/microsoft/durabletask-go/task"
)

// A worker for the code check, whose release is the next argument. The release "bad" renames its second step.
func candidate(s *server) {
	second := map[string]string{"first": "plusOne", "bad": "plusTwo"}[os.Args[3]]
	s.worker(functions{"plusOne": plusOne, "order": func(ctx *task.OrchestrationContext) (any, error) {
		for _, step := range []string{"plusOne", second} {
			if err := ctx.CallActivity(step, task.WithActivityInput(1)).Await(nil); err != nil {
				return nil, err
			}
		}
		return nil, ctx.WaitForSingleEvent("approval", -1).Await(nil)
	}})
	<-s.ctx.Done()
}
