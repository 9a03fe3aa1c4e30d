services:
  till:
    image: till:1
    command: [/bin/app]
    environment:
      REGION: ${site.labels.region}
