# `docker compose up` in this folder starts the chat on 127.0.0.1:5001 to 5003. It needs Compose 2.20 or later.
# compose/ has a file for each of the five systems.
name: deploy

include:
  - ../examples/chat/deploy/docker-compose.yml
