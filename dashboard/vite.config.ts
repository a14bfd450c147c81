import { svelte } from "@sveltejs/vite-plugin-svelte";
import { defineConfig } from "vite";

export default defineConfig({
  base: "/api/dashboard/",
  plugins: [svelte()],
  build: {
    outDir: "../server/dashboard/dist",
    emptyOutDir: true,
    modulePreload: false,
    license: { fileName: "assets/licenses.txt" },
  },
  // 'npm run dev' shows the source against the server of 'make run'.
  server: { proxy: { "^/api/(?!dashboard/)": process.env.TENEMENT_SERVER ?? "http://localhost:8080" } },
});
