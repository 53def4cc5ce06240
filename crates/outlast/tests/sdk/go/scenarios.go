// What orchestrations and clients do. Not here: which worker has what, and whose answer counts (deliveries.go).
package main

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/microsoft/durabletask-go/api"
	"github.com/microsoft/durabletask-go/task"
	"google.golang.org/grpc/status"
)

var scenarios = []scenario{
	{"sequence", sequence},
	{"fan_out_and_in", fanOutAndIn},
	{"an_event_or_a_timer_whichever_comes_first", eventOrTimer},
	{"events_wait_for_the_orchestration_and_keep_their_order", eventsKeepTheirOrder},
	{"sub_orchestrations", subOrchestrations},
	{"failures_are_retried_and_then_told", failures},
	{"continue_as_new_keeps_events_in_flight", continueAsNew},
	{"suspended_until_resumed", suspended},
	{"terminating_ends_the_children_too", terminated},
	{"purged_and_not_there", purged},
	{"an_id_in_use_is_refused_left_or_replaced", idInUse},
}

func plusOne(ctx task.ActivityContext) (any, error) {
	var number int
	err := ctx.GetInput(&number)
	return number + 1, err
}

// Waits for an event and gives back what it brought.
func waiting(ctx *task.OrchestrationContext) (any, error) {
	var brought any
	err := ctx.WaitForSingleEvent("go", -1).Await(&brought)
	return brought, err
}

func sequence(s *server) {
	defer s.worker(functions{"plusOne": plusOne, "chain": func(ctx *task.OrchestrationContext) (any, error) {
		var number int
		check(ctx.GetInput(&number))
		numbers := []int{number}
		for len(numbers) < 6 {
			if err := ctx.CallActivity("plusOne", task.WithActivityInput(number)).Await(&number); err != nil {
				return nil, err
			}
			numbers = append(numbers, number)
		}
		ctx.SetCustomStatus("counted")
		return map[string]any{"id": ctx.ID, "numbers": numbers}, nil
	}})()
	ids := []api.InstanceID{}
	for n := 0; n < 10; n++ {
		ids = append(ids, s.start("chain", api.WithInput(n), api.WithInstanceID(api.InstanceID(fmt.Sprint("chain-", n)))))
	}
	for n, id := range ids {
		numbers := []int{n, n + 1, n + 2, n + 3, n + 4, n + 5}
		same(s.output(id), text(map[string]any{"id": id, "numbers": numbers}))
		same(s.state(id).SerializedCustomStatus, "counted")
	}
}

func fanOutAndIn(s *server) {
	defer s.worker(functions{"plusOne": plusOne, "sum": func(ctx *task.OrchestrationContext) (any, error) {
		tasks, sum := []task.Task{}, 0
		for n := 0; n < 50; n++ {
			tasks = append(tasks, ctx.CallActivity("plusOne", task.WithActivityInput(n)))
		}
		for _, task := range tasks {
			var number int
			if err := task.Await(&number); err != nil {
				return nil, err
			}
			sum += number
		}
		return sum, nil
	}})()
	same(s.output(s.start("sum")), "1275")
}

func eventOrTimer(s *server) {
	defer s.worker(functions{"approval": func(ctx *task.OrchestrationContext) (any, error) {
		var patience time.Duration
		check(ctx.GetInput(&patience))
		var by string
		err := ctx.WaitForSingleEvent("approved", patience).Await(&by)
		if errors.Is(err, task.ErrTaskCanceled) {
			return "timeout", nil
		}
		return by, err
	}})()
	patient, hasty := s.start("approval", api.WithInput(time.Hour)), s.start("approval", api.WithInput(100*time.Millisecond))
	check(s.RaiseEvent(s.ctx, patient, "APPROVED", api.WithEventPayload("me")))
	same(s.output(patient), `"me"`)
	same(s.output(hasty), `"timeout"`)
}

func eventsKeepTheirOrder(s *server) {
	id := s.start("listen")
	for n := 0; n < 5; n++ {
		check(s.RaiseEvent(s.ctx, id, "number", api.WithEventPayload(n)))
	}
	defer s.worker(functions{"listen": func(ctx *task.OrchestrationContext) (any, error) {
		numbers := make([]int, 5)
		for at := range numbers {
			if err := ctx.WaitForSingleEvent("number", -1).Await(&numbers[at]); err != nil {
				return nil, err
			}
		}
		return numbers, nil
	}})()
	same(s.output(id), "[0,1,2,3,4]")
}

func subOrchestrations(s *server) {
	defer s.worker(functions{
		"child": func(ctx *task.OrchestrationContext) (any, error) {
			var number int
			err := ctx.GetInput(&number)
			return number * number, err
		},
		"parent": func(ctx *task.OrchestrationContext) (any, error) {
			three := ctx.CallSubOrchestrator("child", task.WithSubOrchestratorInput(3))
			four := ctx.CallSubOrchestrator("child", task.WithSubOrchestratorInput(4), task.WithSubOrchestrationInstanceID("four"))
			var nine, sixteen int
			if err := three.Await(&nine); err != nil {
				return nil, err
			}
			err := four.Await(&sixteen)
			return []int{nine, sixteen}, err
		},
	})()
	same(s.output(s.start("parent")), "[9,16]")
	same(s.output("four"), "16")
}

func failures(s *server) {
	var tries atomic.Int32
	policy := &task.RetryPolicy{MaxAttempts: 3, InitialRetryInterval: 10 * time.Millisecond}
	defer s.worker(functions{
		"shaky": func(task.ActivityContext) (any, error) {
			if try := tries.Add(1); try < 3 {
				return nil, fmt.Errorf("try %d", try)
			}
			return "at last", nil
		},
		"broken": func(task.ActivityContext) (any, error) { return nil, errors.New("no money") },
		"retry": func(ctx *task.OrchestrationContext) (any, error) {
			var said string
			err := ctx.CallActivity("shaky", task.WithActivityRetryPolicy(policy)).Await(&said)
			return said, err
		},
		"fail": func(ctx *task.OrchestrationContext) (any, error) {
			return nil, ctx.CallActivity("broken").Await(nil)
		},
		"hoard": func(task.ActivityContext) (any, error) { return strings.Repeat("x", 18<<20), nil },
		"greed": func(ctx *task.OrchestrationContext) (any, error) {
			return strings.Contains(ctx.CallActivity("hoard").Await(nil).Error(), "too large"), nil
		},
		"tell": func(ctx *task.OrchestrationContext) (any, error) {
			return ctx.CallSubOrchestrator("fail").Await(nil).Error(), nil
		},
	})()
	same(s.output(s.start("greed")), "true")
	same(s.output(s.start("retry")), `"at last"`)
	s.ends(s.start("fail"), api.RUNTIME_STATUS_FAILED)
	same(s.output(s.start("tell")), `"task failed with an error: task failed with an error: no money"`)
}

func continueAsNew(s *server) {
	defer s.worker(functions{"plusOne": plusOne, "count": func(ctx *task.OrchestrationContext) (any, error) {
		var counted []int
		check(ctx.GetInput(&counted))
		if len(counted) == 5 {
			return counted, nil
		}
		var number int
		if err := ctx.WaitForSingleEvent("number", -1).Await(&number); err != nil {
			return nil, err
		}
		// The same number of a task in each execution.
		if err := ctx.CallActivity("plusOne", task.WithActivityInput(number)).Await(&number); err != nil {
			return nil, err
		}
		ctx.ContinueAsNew(append(counted, number), task.WithKeepUnprocessedEvents())
		return nil, nil
	}})()
	id := s.start("count", api.WithInput([]int{}))
	for n := 0; n < 5; n++ {
		check(s.RaiseEvent(s.ctx, id, "number", api.WithEventPayload(n)))
	}
	same(s.output(id), "[1,2,3,4,5]")
}

func suspended(s *server) {
	defer s.worker(functions{"waiting": waiting})()
	id := s.start("waiting")
	same(must(s.WaitForOrchestrationStart(s.ctx, id)).RuntimeStatus, api.RUNTIME_STATUS_RUNNING)
	check(s.SuspendOrchestration(s.ctx, id, "lunch"))
	s.reaches(id, func(state *api.OrchestrationMetadata) bool {
		return state.RuntimeStatus == api.RUNTIME_STATUS_SUSPENDED
	})
	check(s.RaiseEvent(s.ctx, id, "go", api.WithEventPayload("on")))
	same(s.state(id).RuntimeStatus, api.RUNTIME_STATUS_SUSPENDED)
	check(s.ResumeOrchestration(s.ctx, id, "coffee"))
	same(s.output(id), `"on"`)
}

func terminated(s *server) {
	defer s.worker(functions{"waiting": waiting, "parent": func(ctx *task.OrchestrationContext) (any, error) {
		return nil, ctx.CallSubOrchestrator("waiting", task.WithSubOrchestrationInstanceID("child")).Await(nil)
	}})()
	id := s.start("parent")
	must(s.WaitForOrchestrationStart(s.ctx, "child"))
	check(s.TerminateOrchestration(s.ctx, id, api.WithOutput("enough")))
	same(s.ends(id, api.RUNTIME_STATUS_TERMINATED).SerializedOutput, `"enough"`)
	s.ends("child", api.RUNTIME_STATUS_TERMINATED)
}

func purged(s *server) {
	defer s.worker(functions{"waiting": waiting})()
	id := s.start("waiting")
	same(s.PurgeOrchestrationState(s.ctx, id), api.ErrInstanceNotFound)
	check(s.RaiseEvent(s.ctx, id, "go"))
	same(s.output(id), "")
	check(s.PurgeOrchestrationState(s.ctx, id))
	_, err := s.FetchOrchestrationMetadata(s.ctx, id)
	same(err, api.ErrInstanceNotFound)
}

func idInUse(s *server) {
	defer s.worker(functions{"waiting": waiting})()
	// What comes of a start, and whose input is there afterwards.
	start := func(input string, action api.CreateOrchestrationAction, statuses ...api.OrchestrationStatus) string {
		options := []api.NewOrchestrationOptions{api.WithInstanceID("one"), api.WithRawInput(input)}
		if len(statuses) > 0 {
			policy := &api.OrchestrationIdReusePolicy{Action: action, OperationStatus: statuses}
			options = append(options, api.WithOrchestrationIdReusePolicy(policy))
		}
		_, err := s.ScheduleNewOrchestration(s.ctx, "waiting", options...)
		return fmt.Sprint(status.Code(err), " ", s.state("one").SerializedInput)
	}
	const failed, completed, running = api.RUNTIME_STATUS_FAILED, api.RUNTIME_STATUS_COMPLETED, api.RUNTIME_STATUS_RUNNING
	same(start("1", api.REUSE_ID_ACTION_ERROR), "OK 1")
	must(s.WaitForOrchestrationStart(s.ctx, "one"))
	same(start("2", api.REUSE_ID_ACTION_ERROR), "AlreadyExists 1")
	same(start("2", api.REUSE_ID_ACTION_ERROR, running, api.RUNTIME_STATUS_TERMINATED), "AlreadyExists 1")
	same(start("3", api.REUSE_ID_ACTION_IGNORE, completed, failed), "AlreadyExists 1")
	same(start("4", api.REUSE_ID_ACTION_IGNORE, running), "OK 1")
	same(start("5", api.REUSE_ID_ACTION_TERMINATE, completed), "AlreadyExists 1")
	same(start("6", api.REUSE_ID_ACTION_TERMINATE, running), "OK 6")
	check(s.RaiseEvent(s.ctx, "one", "go"))
	s.output("one")
	same(start("7", api.REUSE_ID_ACTION_ERROR, completed), "AlreadyExists 6")
	same(start("7", api.REUSE_ID_ACTION_IGNORE, completed), "OK 6")
	same(start("8", api.REUSE_ID_ACTION_TERMINATE, completed), "OK 8")
}
