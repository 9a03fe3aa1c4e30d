provider "kubernetes" { config_path = "~/.kube/config" }

variable "size" { type = number }

resource "kubernetes_manifest" "mice" {
  manifest = jsondecode(file("mice.json"))
}

resource "kubernetes_manifest" "mouse" {
  depends_on = [kubernetes_manifest.mice]
  manifest = {
    apiVersion = "zoo.test/v1"
    kind       = "Mouse"
    metadata   = { name = "a", namespace = "default" }
    spec       = { size = var.size, tags = [1, 2] }
  }
}

resource "kubernetes_manifest" "service" {
  manifest = {
    apiVersion = "v1"
    kind       = "Service"
    metadata   = { name = "web", namespace = "default" }
    spec       = { selector = { app = "web" }, ports = [{ port = 80, targetPort = 8080 }] }
  }
}

resource "kubernetes_manifest" "web" {
  wait { rollout = true }
  manifest = {
    apiVersion = "apps/v1"
    kind       = "Deployment"
    metadata   = { name = "web", namespace = "default" }
    spec = {
      replicas = var.size
      selector = { matchLabels = { app = "web" } }
      template = {
        metadata = { labels = { app = "web" } }
        spec = {
          terminationGracePeriodSeconds = 0
          containers                    = [{ name = "web", image = "app:1", args = ["app"], resources = { requests = { cpu = "10m" } } }]
        }
      }
    }
  }
}
