# A web service with a network, a volume, a secret and a config. The provider reads DOCKER_HOST:
#   eval "$(swarm docker-env)"
#   tofu init && tofu apply -var api_key=...
terraform {
  required_providers {
    docker = {
      source  = "kreuzwerker/docker"
      version = "~> 4.2"
    }
  }
}

variable "image" {
  default = "nginx:1.27"
}

variable "replicas" {
  default = 2
}

variable "greeting" {
  default = "hello"
}

variable "api_key" {
  type      = string
  sensitive = true
}

resource "docker_network" "shop" {
  name   = "shop"
  driver = "overlay"
}

resource "docker_volume" "uploads" {
  name = "uploads"
}

resource "docker_secret" "api_key" {
  name = "api-key"
  data = base64encode(var.api_key)
}

# The content of a config cannot change, so each content gets a name of its own.
resource "docker_config" "page" {
  name = "page-${substr(sha256(var.greeting), 0, 8)}"
  data = base64encode(var.greeting)

  lifecycle {
    create_before_destroy = true
  }
}

resource "docker_service" "web" {
  name = "web"

  task_spec {
    container_spec {
      image = var.image
      env   = { SHOP = "open", CURRENCY = "EUR" }

      stop_grace_period = "10s"

      healthcheck {
        test     = ["CMD-SHELL", "cat /usr/share/nginx/html/index.html"]
        interval = "2s"
      }

      mounts {
        type   = "volume"
        source = docker_volume.uploads.name
        target = "/uploads"
      }

      secrets {
        secret_id   = docker_secret.api_key.id
        secret_name = docker_secret.api_key.name
        file_name   = "api-key"
      }

      configs {
        config_id   = docker_config.page.id
        config_name = docker_config.page.name
        file_name   = "/usr/share/nginx/html/index.html"
      }
    }

    resources {
      limits {
        memory_bytes = 134217728
      }
    }

    restart_policy {
      condition = "on-failure"
      delay     = "1s"
      window    = "30s"
    }

    networks_advanced {
      id = docker_network.shop.id
    }
  }

  update_config {
    parallelism = 1
    monitor     = "2s"
  }

  mode {
    replicated {
      replicas = var.replicas
    }
  }

  endpoint_spec {
    ports {
      target_port    = 80
      published_port = 8080
    }
  }

  # Waits until the tasks run, and fails if an update fails.
  converge_config {
    delay = "1s"
  }
}
