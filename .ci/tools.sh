# shellcheck shell=bash
# Installs and detects the external tools of the tests. Sourced by `.ci/run`.
#
# `need TOOL...` installs each tool if it can. A tool that works is added to TEST_REQUIRE, so that its tests fail instead of being
# skipped. For any other, `need` prints a notice, and the tests skip themselves.

export TEST_REQUIRE=${TEST_REQUIRE:-}
venv=$target/python
# `pip_install` skips compilation, so let Python cache bytecode on first import.
unset PYTHONDONTWRITEBYTECODE

need() {
    local tool
    for tool; do
        if "have_${tool// /_}"; then
            TEST_REQUIRE+=${TEST_REQUIRE:+,}$tool
        else
            echo "NOTICE: $tool is unavailable; tests that need it will be skipped"
        fi
    done
}

available() { [[ ,$TEST_REQUIRE, == *",$1,"* ]]; }

# Like `need`, for a tool without which a section would test nothing.
require() {
    "have_${1// /_}" || { echo "this section requires $1" && return 1; }
    TEST_REQUIRE+=${TEST_REQUIRE:+,}$1
}

# Installs the Debian packages that are missing. Does nothing without root or apt.
apt_install() {
    local package missing=()
    ((EUID == 0)) && command -v apt-get >/dev/null || return 0
    for package; do
        [[ $(dpkg-query --show --showformat '${db:Status-Status}' "$package" 2>/dev/null) == installed ]] || missing+=("$package")
    done
    ((${#missing[@]})) || return 0
    { apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -qqy --no-install-recommends "${missing[@]}" >/dev/null; } ||
        echo "NOTICE: cannot install ${missing[*]}"
}

pip_install() {
    [[ -x $venv/bin/pip ]] || python3 -m venv "$venv" || return
    "$venv/bin/pip" install --quiet --no-compile --disable-pip-version-check --retries 3 --timeout 30 "$@"
}

have_python() {
    pip_install -r tests/interop/requirements.txt -r examples/python/requirements.txt -r deploy/kubernetes/requirements.txt &&
        pip_install --ignore-requires-python -r tests/interop/requirements-tlog.txt &&
        export TEST_PYTHON=$venv/bin/python
}

have_cc() { cc -shared -fPIC -o "$target/fail_sync.so" tests/faults/fail_sync.c -ldl; }

have_taskset() { taskset -c 0,1 true; }

have_docker() { docker info >/dev/null 2>&1 && { docker compose version || docker-compose version; } 2>/dev/null; }

have_valgrind() { apt_install valgrind && valgrind --version; }

have_prometheus() { apt_install prometheus && prometheus --version >/dev/null && promtool --version >/dev/null; }

have_browser() { apt_install chromium && chromium --version; }

have_redis() { apt_install redis-server && redis-server --version; }

have_postgres() { apt_install postgresql && compgen -G "/usr/lib/postgresql/*/bin/postgres"; }

# Postfix runs only as root.
have_postfix() { ((EUID == 0)) && apt_install postfix && [[ -x /usr/lib/postfix/sbin/master ]]; }

# Envoy comes with the Python packages.
have_balancers() {
    apt_install haproxy nginx-light caddy
    [[ -x $venv/bin/envoy ]] && haproxy -v >/dev/null && nginx -v && caddy version && export TEST_ENVOY=$venv/bin/envoy
}

# Installs packages that Debian lacks or has only in old versions. Does nothing without micromamba.
conda_install() {
    local prefix=$target/conda/$1
    shift
    if [[ ! -d $prefix/bin ]] && command -v micromamba >/dev/null; then
        micromamba create --yes --quiet --prefix "$prefix" --channel conda-forge "$@" >/dev/null || echo "NOTICE: cannot install $*"
    fi
    PATH=$prefix/bin:$PATH
}

have_traefik() { conda_install traefik traefik && traefik version >/dev/null; }

have_minio() { conda_install minio minio-server && minio --version >/dev/null; }

have_linters() {
    conda_install linters actionlint=1.7 cargo-deny=0.19 shellcheck=0.11
    actionlint -version >/dev/null && cargo-deny --version && shellcheck --version >/dev/null
}

# Puts the oldest supported Rust toolchain first in PATH.
have_msrv() {
    local version
    version=$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' Cargo.toml)
    if rustup toolchain install "$version" --profile minimal --no-self-update; then
        PATH=$(dirname "$(rustup which --toolchain "$version" rustc)"):$PATH
    else
        conda_install "rust-$version" "rust=$version"
    fi
    rustc --version | grep "^rustc ${version}[. ]" && cargo --version | grep "^cargo ${version}[. ]"
}

have_fuzzer() {
    apt_install g++
    PATH=$target/cargo-fuzz/bin:$PATH
    command -v cargo-fuzz >/dev/null ||
        cargo install --locked --debug --root "$target/cargo-fuzz" --version '^0.13' cargo-fuzz
    cargo-fuzz --version && c++ --version >/dev/null
}

have_mdbook() { conda_install mdbook mdbook=0.5 lychee=0.23 && mdbook --version && lychee --version; }

have_helm() { conda_install helm kubernetes-helm=4 kubernetes-client && helm version --short && kubectl version --client >/dev/null; }

have_kubernetes() { ((EUID == 0)) && conda_install kubernetes kubernetes-server etcd && kube-apiserver --version; }

have_go() { conda_install go go-nocgo=1.26 staticcheck && go version && staticcheck -version; }

have_node() {
    local types=clients/typescript/node_modules/@types version
    conda_install node nodejs=22 typescript=5.9 biome=2.4
    conda_install esbuild esbuild=0.28.0
    # The package's `tsc` script locates the compiler through this variable.
    export CONDA_PREFIX=$target/conda/node
    # Debian's nodejs package contains the type definitions.
    if [[ ! -d $types/node ]]; then
        ((EUID != 0)) || apt-get update -qq
        version=$(apt-cache madison nodejs | awk '/dfsg/ && !found++ { print $3 }')
        (cd "$scratch" && apt-get download -qq -o APT::Sandbox::User=root "nodejs=$version" && dpkg-deb -x nodejs_*.deb nodejs) &&
            mkdir -p "$types" && cp -rL "$scratch/nodejs/usr/share/nodejs/@types/node" "$types" || return
    fi
    node --version && tsc --version && biome --version && esbuild --version
}

have_grpcurl() { conda_install grpcurl grpcurl && grpcurl -version; }

have_java() {
    apt_install default-jdk-headless checkstyle protobuf-compiler protobuf-compiler-grpc-java-plugin libprotobuf-dev \
        lib{grpc,protobuf,guava,google-gson,netty,perfmark,geronimo-annotation-1.3-spec}-java
    javac -version && command -v grpc_java_plugin
}

have_openapi() {
    apt_install default-jre-headless ruby ruby-typhoeus
    pip_install openapi-generator-cli==7.26.0 && PATH=$PATH:$venv/bin && ruby -rtyphoeus -e ''
}

# NATS comes with the Python packages. Kafka is librdkafka's mock.
have_brokers() {
    apt_install rabbitmq-server nginx-light
    [[ -x $venv/bin/nats-server && -d /usr/lib/rabbitmq/bin ]] && nginx -v && PATH=$PATH:$venv/bin
}

# Some systems forbid attaching to another process.
have_strace() {
    apt_install strace
    sleep 1 &
    strace -o /dev/null -p $!
}

have_namespaces() {
    local name=refrain-ci-$$ status=0
    apt_install iproute2 nftables
    ((EUID == 0)) && ip netns add "$name" || return
    { ip -n "$name" link add name hub type bridge && ip -n "$name" link add name one type veth peer name other &&
        ip netns exec "$name" nft add table bridge cut &&
        ip netns exec "$name" nft 'add chain bridge cut forward { type filter hook forward priority 0; }' &&
        ip netns exec "$name" nft 'add rule bridge cut forward numgen random mod 100 < 10 drop' &&
        { ip netns exec "$name" tc qdisc add dev one root netem delay 1ms ||
            ip netns exec "$name" tc qdisc add dev one root tbf rate 2mbit burst 8kb latency 1ms; }; } || status=$?
    ip netns delete "$name"
    return "$status"
}

# A tmpfs that tests can fill up.
have_disk() {
    local directory status=0
    ((EUID == 0)) || return
    directory=$(mktemp -d)
    mount -t tmpfs none "$directory" && umount "$directory" || status=$?
    rmdir "$directory"
    return "$status"
}

# An ext4 file system on a loop device.
have_power_cuts() {
    local directory status=0
    ((EUID == 0)) || return
    apt_install e2fsprogs
    directory=$(mktemp -d)
    truncate -s 16M "$directory/image" && mkfs.ext4 -q "$directory/image" && mkdir "$directory/disk" &&
        mount -o loop "$directory/image" "$directory/disk" && umount "$directory/disk" || status=$?
    rm -r "$directory"
    return "$status"
}
