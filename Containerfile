# Runs the demo without installing anything on the host:
#
#   podman build --tag standfast-demo .
#   podman run --rm --tty --network none standfast-demo
#
# Where the container may not create namespaces, the nodes use loopback addresses.
ARG BASE=docker.io/library/debian:12-slim
FROM ${BASE}

RUN apt-get update \
    && apt-get install --yes --no-install-recommends ca-certificates iproute2 python3 python3-pip-whl tzdata \
    && rm -rf /var/lib/apt/lists/*
COPY . /usr/src/standfast
RUN /usr/src/standfast/run setup

ENV LANG=C.UTF-8 PATH=/usr/src/standfast/.venv/bin:/usr/sbin:/usr/bin
ENTRYPOINT ["python", "-m", "standfast.devtools.demos.demo"]
