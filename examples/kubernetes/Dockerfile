# From the top of the repository:
#   docker build -f examples/kubernetes/Dockerfile -t planner:1 .
FROM rust:1.100-bookworm AS build
WORKDIR /src
COPY . .
RUN cargo install --locked --path crates/cli --root /out

# Any base with glibc 2.36 or later will do, such as the image of your Python program.
FROM debian:bookworm-slim
# For the readiness probe of planner-web.yaml, and the health check under Docker Compose.
RUN apt-get update && apt-get install -y --no-install-recommends curl && rm -rf /var/lib/apt/lists/*
# For an OTLP collector with a public certificate.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /out/bin/hustings /usr/local/bin/
# Replace with your program.
COPY examples/kubernetes/planner /usr/local/bin/
# A new Docker volume takes its owner from this directory. In Kubernetes, fsGroup does that.
RUN chmod 755 /usr/local/bin/planner && install -d -o 10001 -g 10001 /var/lib/planner
USER 10001:10001
EXPOSE 7300
CMD ["hustings", "run", "--", "planner"]
