"use strict";(()=>{document.documentElement.dataset.theme=localStorage.getItem("swarm.theme")??"system";})();
