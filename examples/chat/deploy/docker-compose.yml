# Three nodes: docker compose up --build
name: deploy

x-node: &node
  image: lockstep-chat
  restart: "no" # a node that was stopped in a demo stays stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

services:
  node1:
    <<: *node
    build: # once, for all three: the same name built three times at once fails on the first try
      context: ../../..
      dockerfile: examples/chat/deploy/Dockerfile
    container_name: chat_node1
    command: [--config, /configs/node1.yml, --majority-gate, --quorum-acks]
    ports: ["127.0.0.1:5001:5001"]
    volumes: ["node1_data:/data"]
    healthcheck: &health
      test: [CMD, /bin/chat_node, health, --config, /configs/node1.yml]
      interval: 5s
      timeout: 3s
      start_period: 10s
  node2:
    <<: *node
    pull_policy: never
    container_name: chat_node2
    command: [--config, /configs/node2.yml, --majority-gate, --quorum-acks]
    ports: ["127.0.0.1:5002:5002"]
    volumes: ["node2_data:/data"]
    healthcheck:
      <<: *health
      test: [CMD, /bin/chat_node, health, --config, /configs/node2.yml]
  node3:
    <<: *node
    pull_policy: never
    container_name: chat_node3
    command: [--config, /configs/node3.yml, --majority-gate, --quorum-acks]
    ports: ["127.0.0.1:5003:5003"]
    volumes: ["node3_data:/data"]
    healthcheck:
      <<: *health
      test: [CMD, /bin/chat_node, health, --config, /configs/node3.yml]

volumes:
  node1_data:
  node2_data:
  node3_data:
