# shellcheck shell=bash
# The own tests of the libraries for Python, Node, Go and Java, and the builds of their programs for the common suites.

# Where those programs go.
built=$target/libraries

check_python() {
  local workers=$((2 * $(nproc))) servers=()
  ! has_kind measurement || workers=0 servers=(tests/scripts/with-databases)
  install_packages openssl:openssl unshare:util-linux
  use_python_environment
  build_programs
  step "${servers[@]}" env -C client/python BREAKERD="$target/debug/breakerd" \
    python3 -m pytest --numprocesses "$workers" "${kinds[@]/#/tests/}" "${arguments[@]}"
}

use_node_library() {
  use_node
  once build_node_library
}

# Compiling the sources also checks their types.
build_node_library() {
  [ client/node/node_modules/.package-lock.json -nt client/node/package-lock.json ] ||
    step env -C client/node npm ci --ignore-scripts
  step env -C client/node npm run --silent build
}

check_node() {
  local kind options=("${arguments[@]}")
  ! has_kind measurement || options+=(--test-concurrency 1)
  use_node_library
  install_packages openssl:openssl
  for kind in "${kinds[@]}"; do
    step env -C client/node npm run --silent test:files -- "${options[@]}" "test/$kind/**/*.test.*js"
  done
}

# The tag adds the system tests to those of logic.
check_go() {
  local options=(-count=1 "${arguments[@]}") latest
  ! has_kind system || options+=(-tags system)
  use_go
  use_scratch
  step go -C client/go test -race "${options[@]}" ./...
  step go -C client/go/breakerdgrpc test "${options[@]}" .
  # The module requires the oldest gRPC that it supports, so a copy of its go.mod gets the latest.
  cp client/go/breakerdgrpc/go.{mod,sum} "$scratch"
  latest=(-modfile "$scratch/go.mod")
  step go -C client/go/breakerdgrpc get "${latest[@]}" -t . google.golang.org/grpc@v1.86.0
  step go -C client/go/breakerdgrpc test "${latest[@]}" "${options[@]}" .
}

# Replaces our artifacts in Maven's repository, which other clones share, and builds the programs of the common suites.
# Arguments go to Maven, which runs tests in the same pass unless they say otherwise.
build_java_library() {
  local starter=$PWD/client/java/spring-boot-starter grpc=$PWD/client/java/grpc classpath
  classpath=(dependency:build-classpath -Dmdep.outputFile=target/classpath)
  mkdir -p "$built"
  rm -rf "$cache/maven/breakerd"
  step maven --file client/java -Pstrict,bench install "${classpath[@]}" "$@"
  java_program conformance-java breakerd.spring.Conformance "$starter"/target/{test-classes,classes,classpath}
  java_program conformance-grpc-java breakerd.grpc.Conformance "$grpc"/target/{test-classes,classes,classpath}
  step maven --file client/java/http-tests -Pstrict test "${classpath[@]}" "$@"
  java_caller java-oldest
  step maven --file client/java/http-tests -Pstrict,recent test "${classpath[@]}" "$@"
  java_caller java-recent
}

# Writes the JVM's argument file $1 for the main class $2. The others are folders of classes, and a file with a class path.
java_program() {
  printf -- '-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Dfile.encoding=UTF-8 -Dstdout.encoding=UTF-8 -cp "%s%s" %s\n' \
    "$(printf '%s:' "${@:3:$#-3}")" "$(cat "${@: -1}")" "$2" >"$built/$1"
}

# Each version of the HTTP clients has its own classes.
java_caller() {
  local output=$PWD/client/java/http-tests/target
  java_program "$1" breakerd.caller.Main "$output/$(grep -oP '/okhttp-tls/\K[^/]+' "$output/classpath")/test-classes" \
    "$output/classpath"
}

use_java_library() {
  use_java
  once build_java_library -DskipTests
}

# Tests the bridge and the balancers with a real agent. Arguments go to Maven.
test_spring() {
  build_programs
  step maven --file client/java/spring-tests "-Dbreakerd.programs=$target/debug" test "$@"
  step maven --file client/java/balancer-tests "-Dbreakerd.programs=$target/debug" test "$@"
}

# A test of logic has no tag.
check_java() {
  local selected
  selected=("-Dtest.kinds=$(IFS='|' && echo "${kinds[*]/logic/none()}")" "${arguments[@]}")
  use_java
  build_java_library "${selected[@]}"
  touch "$BREAKERD_RUN/finished-build_java_library"
  test_spring -Pstrict "${selected[@]}"
}

# Builds each library's programs for the common suites, and its example from its package, outside the repository.
build_libraries() {
  use_python_environment
  use_java_library
  use_node_library
  use_go
  once build_library_programs
}

build_library_programs() {
  use_scratch
  cp -r client/java/example "$scratch/java"
  step maven --file "$scratch/java" package
  cp "$scratch/java/target/shop-1.jar" "$built/example-java.jar"

  step env -C client/node npm pack --silent --ignore-scripts --pack-destination "$scratch"
  cp -r client/node/example "$scratch/node"
  step env -C "$scratch/node" npm install "$scratch"/breakerd-*.tgz
  # npm leaves symbolic links out of a package, so the licence is a copy.
  step cmp LICENSE "$scratch/node/node_modules/breakerd/LICENSE"
  rm -rf "$built/example-node"
  mv "$scratch/node" "$built/example-node"

  step go -C client/go build -o "$built/conformance-go" ./internal/conformance
  step go -C client/go build -o "$built/go" ./internal/httpcaller
  step go -C client/go/breakerdgrpc build -o "$built/conformance-grpc-go" ./internal/conformance
  # Go leaves symbolic links out of a module, and `go mod vendor` does not look above a module's directory.
  step cmp LICENSE client/go/LICENSE
  step cmp LICENSE client/go/breakerdgrpc/LICENSE
  cp -r client/go "$scratch/go"
  step go -C "$scratch/go/example" build -o "$built/example-go"
}
