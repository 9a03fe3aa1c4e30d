// Applies the chosen theme before the first paint, so that the page never flashes.
document.documentElement.dataset.theme = localStorage.getItem("swarm.theme") ?? "system";
