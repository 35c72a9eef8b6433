# A small image of OneValue. In a clone of the repository:
#
#   git archive HEAD | docker build -f deploy/Dockerfile -t onevalue -
#   docker run --rm --network host onevalue
#
# Every option of `onevalue run` is a variable, or an argument behind the name of the image: docs/kubernetes.md has
# examples. `docker build -f deploy/Dockerfile -t onevalue .` builds what is in the folder; then `onevalue version` does not
# know the commit.

ARG PYTHON=3.11

FROM python:${PYTHON}-slim AS build
WORKDIR /src
COPY . .
# At the end Twisted's list of plugins, which the node's user could not write.
RUN python -m venv --without-pip /opt/onevalue \
    && pip --python /opt/onevalue/bin/python install --quiet --no-cache-dir '.[flags,schema]' \
    && /opt/onevalue/bin/twistd --help > /dev/null

FROM python:${PYTHON}-slim
RUN useradd --uid 7946 --user-group --no-create-home --home-dir /data --shell /usr/sbin/nologin onevalue \
    && install -d -o onevalue -g onevalue -m 0700 /data
COPY --from=build /opt/onevalue /opt/onevalue
# Where the threads of a node stand that is ended by SIGABRT is worth to know.
ENV PATH=/opt/onevalue/bin:$PATH \
    ONEVALUE_DATA_DIR=/data \
    ONEVALUE_DEBUG_INTERVAL=0 \
    PYTHONDONTWRITEBYTECODE=1 \
    PYTHONFAULTHANDLER=1 \
    PYTHONUNBUFFERED=1
# By number: for Kubernetes a name might be that of root.
USER 7946:7946
WORKDIR /data
VOLUME ["/data"]
EXPOSE 7946/tcp 7946/udp 8080/tcp
# /healthz is open also where there are tokens. With another ONEVALUE_HTTP it needs another address. Docker may give the
# container a proxy for HTTP, which does not know this address.
HEALTHCHECK --interval=30s --timeout=5s --start-period=30s \
    CMD ["python", "-c", "from urllib.request import *; build_opener(ProxyHandler({})).open('http://127.0.0.1:8080/healthz', timeout=3)"]
# SIGTERM, as `docker stop` sends it, has the node leave its cluster: within 7 s, and Docker waits for 10.
ENTRYPOINT ["twistd", "--nodaemon", "--pidfile=", "onevalue"]
