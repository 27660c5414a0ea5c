import react from '@vitejs/plugin-react'
import { defineConfig } from 'vite'

// `npm run dev` proxies API requests to a cluster. Set WEIR_API to its URL and WEIR_TOKEN to a token (`weir api
// --token`).
const cluster = process.env.WEIR_API

export default defineConfig({
  plugins: [react()],
  server: cluster
    ? {
        proxy: {
          '/api': { target: cluster, changeOrigin: true, headers: { Authorization: `Bearer ${process.env.WEIR_TOKEN}` } },
        },
      }
    : {},
  build: {
    target: 'es2023',
    assetsInlineLimit: 0, // the content security policy forbids data: URLs
    modulePreload: { polyfill: false },
    reportCompressedSize: false,
  },
})
