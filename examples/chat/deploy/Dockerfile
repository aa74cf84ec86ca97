# An image with the chat's programs and nothing else: no shell, no libraries, no root.
# The context is the repository: docker build -f examples/chat/deploy/Dockerfile .
FROM debian:12-slim AS build
RUN apt-get update && apt-get install -y --no-install-recommends \
    g++ cmake ninja-build pkg-config libasio-dev libxxhash-dev libssl-dev libcli11-dev libspdlog-dev libfmt-dev \
    nlohmann-json3-dev libedit-dev libbsd-dev libncurses-dev libyaml-cpp-dev librestinio-dev prometheus-cpp-dev \
    && rm -rf /var/lib/apt/lists/*
COPY . /source
RUN cmake -S /source -B /build -G Ninja -DCMAKE_BUILD_TYPE=Release -DLOCKSTEP_STATIC=ON \
      -DLOCKSTEP_BUILD_TESTS=OFF -DLOCKSTEP_BUILD_BENCHMARKS=OFF \
    && cmake --build /build --target chat_node chat_log chat_client_tui chat_load \
    && mkdir -p /image/data/logs /image/bin \
    && cd /build/bin && strip -o /image/bin/chat_node chat_node && strip -o /image/bin/chat_log chat_log \
    && strip -o /image/bin/chat_client_tui chat_client_tui && strip -o /image/bin/chat_load chat_load

FROM scratch
COPY --from=build /image/bin /bin
COPY examples/chat/deploy/configs /configs
# A volume that is mounted at /data inherits this owner.
COPY --from=build --chown=10001:10001 /image/data /data
USER 10001:10001
VOLUME /data
ENTRYPOINT ["/bin/chat_node"]
