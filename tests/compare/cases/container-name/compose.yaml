services:
  app:
    image: busybox:1
    init: true
    restart: unless-stopped
    container_name: gitea
    labels: {role: app}
    command: sh -c 'echo started; echo start >>/state/starts; exec sleep 9999'
    volumes: ["./state:/state"]
