// What a user of Microsoft's Go SDK may expect of a server, one scenario at a time.
//
//	sdk HOST:PORT NAME     runs one against a server that is there
//	sdk --list             names them
//
// A scenario waits for states with deadlines and never for time to pass. It fails by a panic, and so by its exit code.
// Not here: the scenarios (scenarios.go, deliveries.go).
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"reflect"
	"time"

	"github.com/microsoft/durabletask-go/api"
	"github.com/microsoft/durabletask-go/backend"
	"github.com/microsoft/durabletask-go/client"
	"github.com/microsoft/durabletask-go/task"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

const deadline = 60 * time.Second

type scenario struct {
	name string
	run  func(*server)
}

// The functions of a worker, by name: orchestrations and activities.
type functions map[string]any

type orchestration = func(*task.OrchestrationContext) (any, error)
type activity = func(task.ActivityContext) (any, error)

// A client of the server under test, and workers for it.
type server struct {
	*client.TaskHubGrpcClient
	address string
	ctx     context.Context
}

func main() {
	all := append(scenarios, deliveries...)
	if os.Args[1] == "--list" {
		for _, one := range all {
			fmt.Println(one.name)
		}
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), deadline)
	defer cancel()
	for _, one := range append(all, scenario{"holding", holding}, scenario{"candidate", candidate}) {
		if one.name == os.Args[2] {
			one.run(&server{dial(os.Args[1]), os.Args[1], ctx})
			fmt.Println("ok", one.name)
			return
		}
	}
	panic("there is no such scenario")
}

func dial(address string, options ...grpc.DialOption) *client.TaskHubGrpcClient {
	options = append(options, grpc.WithTransportCredentials(insecure.NewCredentials()))
	return client.NewTaskHubGrpcClient(must(grpc.Dial(address, options...)), backend.DefaultLogger())
}

// Runs a worker with a connection of its own until it is told to stop.
func (s *server) worker(functions functions, options ...grpc.DialOption) (stop func()) {
	registry := task.NewTaskRegistry()
	for name, function := range functions {
		switch function := function.(type) {
		case orchestration:
			check(registry.AddOrchestratorN(name, function))
		case activity:
			check(registry.AddActivityN(name, function))
		default:
			panic(fmt.Sprintf("%s is a %T", name, function))
		}
	}
	ctx, stop := context.WithCancel(s.ctx)
	check(dial(s.address, options...).StartWorkItemListener(ctx, registry))
	return stop
}

func (s *server) start(name string, options ...api.NewOrchestrationOptions) api.InstanceID {
	return must(s.ScheduleNewOrchestration(s.ctx, name, options...))
}

func (s *server) state(id api.InstanceID) *api.OrchestrationMetadata {
	return must(s.FetchOrchestrationMetadata(s.ctx, id))
}

// Asks for the state until it is as wanted.
func (s *server) reaches(id api.InstanceID, wanted func(*api.OrchestrationMetadata) bool) {
	for !wanted(s.state(id)) {
		check(s.ctx.Err())
		time.Sleep(5 * time.Millisecond)
	}
}

func (s *server) ends(id api.InstanceID, status api.OrchestrationStatus) *api.OrchestrationMetadata {
	state := must(s.WaitForOrchestrationCompletion(s.ctx, id))
	same(state.RuntimeStatus, status)
	return state
}

// The output of an instance that completes, as JSON.
func (s *server) output(id api.InstanceID) string {
	return s.ends(id, api.RUNTIME_STATUS_COMPLETED).SerializedOutput
}

func text(value any) string {
	return string(must(json.Marshal(value)))
}

func same[T any](is, wanted T) {
	if !reflect.DeepEqual(is, wanted) {
		panic(fmt.Sprintf("%v, not %v", is, wanted))
	}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// Waits for a channel.
func (s *server) comes(channel <-chan struct{}) {
	select {
	case <-channel:
	case <-s.ctx.Done():
		panic(s.ctx.Err())
	}
}
