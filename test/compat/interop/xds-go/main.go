// An xDS client of grpc-go. See xds/clients.ts for its input and output.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	_ "google.golang.org/grpc/xds"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

func main() {
	channels := map[string]*grpc.ClientConn{}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		id, target, _ := strings.Cut(lines.Text(), " ")
		if channels[target] == nil {
			channel, err := grpc.NewClient(target, grpc.WithTransportCredentials(insecure.NewCredentials()))
			if err != nil {
				log.Fatal(err)
			}
			channels[target] = channel
		}
		go call(id, channels[target])
	}
}

func call(id string, channel *grpc.ClientConn) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	var name wrapperspb.StringValue
	result := status.Convert(channel.Invoke(ctx, "/interop.Backend/Name", &emptypb.Empty{}, &name))
	fmt.Printf("%s %d %s\n", id, result.Code(), name.Value+strings.ReplaceAll(result.Message(), "\n", " "))
}
