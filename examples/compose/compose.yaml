# Three members on one host, of which the leader runs the program `planner`. See docs/platforms.md.
#   docker compose -f examples/compose/compose.yaml up --build
name: planner

x-settings: &settings
  HUSTINGS_CLUSTER: planner
  HUSTINGS_LISTEN: 0.0.0.0:7300
  HUSTINGS_PEERS: planner-0=planner-0:7300,planner-1=planner-1:7300,planner-2=planner-2:7300
  HUSTINGS_DATA: /var/lib/planner
  # Plaintext: the host and every container on this project's network can vote. Do not publish the port.
  HUSTINGS_INSECURE: "true"
  # Admin commands from inside a container, by `docker compose exec`.
  HUSTINGS_LOCAL_ADMIN: "true"

x-member: &member
  build: {context: ../.., dockerfile: examples/kubernetes/Dockerfile}
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  restart: unless-stopped
  # The drain limit (10 s) plus 21 s: see "Time to shut down" in docs/operations.md.
  stop_grace_period: 31s
  # `up --wait` waits for this. Do not let one member depend on another's health: they start together.
  healthcheck:
    test: [CMD, curl, -fsS, "http://localhost:7300/ready/work"]
    interval: 2s
    timeout: 3s
    start_period: 2m

# One service and one volume per member. `--scale` would give several containers the same name and disk.
services:
  planner-0:
    <<: *member
    environment: {<<: *settings, HUSTINGS_ID: planner-0}
    volumes: ["data-0:/var/lib/planner"]
  planner-1:
    <<: *member
    environment: {<<: *settings, HUSTINGS_ID: planner-1}
    volumes: ["data-1:/var/lib/planner"]
  planner-2:
    <<: *member
    environment: {<<: *settings, HUSTINGS_ID: planner-2}
    volumes: ["data-2:/var/lib/planner"]

volumes: {data-0: {}, data-1: {}, data-2: {}}
