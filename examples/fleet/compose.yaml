services:
  till:
    image: till:1
    environment:
      REGION: ${site.labels.region}
