# A site with HTTPS: Traefik routes by the labels of services, and gets their certificates from Let's Encrypt.
#   DOMAIN=www.example.org EMAIL=admin@example.org swarm stack deploy -c examples/https/compose.yaml web
services:
  traefik:
    image: traefik:v3.7
    command:
      - --providers.swarm.exposedbydefault=false
      - --providers.swarm.network=edge
      - --entrypoints.web.address=:80
      - --entrypoints.web.http.redirections.entrypoint.to=websecure
      - --entrypoints.websecure.address=:443
      - --certificatesresolvers.letsencrypt.acme.email=${EMAIL:?set it to the address for your ACME account}
      - --certificatesresolvers.letsencrypt.acme.caserver=${ACME_SERVER:-https://acme-v02.api.letsencrypt.org/directory}
      - --certificatesresolvers.letsencrypt.acme.httpchallenge.entrypoint=web
      - --certificatesresolvers.letsencrypt.acme.storage=/certificates/acme.json
    ports: ["80:80", "443:443"]
    networks: [edge]
    volumes:
      - /var/run/docker.sock:/var/run/docker.sock:ro
      - certificates:/certificates
    deploy:
      placement:
        constraints: [node.role == manager]

  site:
    image: nginx:1.27
    networks: [edge]
    deploy:
      replicas: 2
      labels:
        - traefik.enable=true
        - traefik.http.routers.site.rule=Host(`${DOMAIN:?set it to the name of the site}`)
        - traefik.http.routers.site.entrypoints=websecure
        - traefik.http.routers.site.tls.certresolver=letsencrypt
        - traefik.http.services.site.loadbalancer.server.port=80
        # Traefik sends requests to the service's virtual address, which follows updates and failovers at once.
        - traefik.swarm.lbswarm=true

networks:
  edge: {name: edge}

volumes:
  certificates:
