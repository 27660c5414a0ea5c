// Uploads local files to the cluster's blob store.
import { useCallback, useState } from 'react'
import { ApiError, type ApiResponse, apiURL, teamHeaders } from '../../api'

type Stored = { '/files/{name}': ApiResponse<'/files/{name}', 'put'>; '/data/{name}/{file}': ApiResponse<'/data/{name}/{file}', 'put'> }

/**
 * send uploads a file and reports progress from 0 to 1. It uses XMLHttpRequest because fetch has no upload progress.
 */
function send<P extends keyof Stored>(path: P, parameters: object, file: File, onProgress: (share: number) => void): Promise<Stored[P]> {
  return new Promise((resolve, reject) => {
    const request = new XMLHttpRequest()
    request.open('PUT', apiURL(path, parameters))
    for (const [name, value] of Object.entries(teamHeaders())) request.setRequestHeader(name, value)
    request.upload.onprogress = (event) => event.lengthComputable && onProgress(event.loaded / event.total)
    request.onerror = () => reject(new ApiError('Upload failed: cannot reach the cluster.', 'unreachable', 0))
    request.onload = () => {
      let response: { error?: string; code?: string } = {}
      try {
        response = JSON.parse(request.responseText)
      } catch {
        response = { error: request.responseText }
      }
      if (request.status < 300) resolve(response as Stored[P])
      else reject(new ApiError(response.error || request.statusText, response.code || 'unknown', request.status))
    }
    request.send(file)
  })
}

/** useUpload uploads one file at a time. busy is a progress message, and error is the last failure's message. */
export function useUpload<P extends keyof Stored>(path: P) {
  const [busy, setBusy] = useState('')
  const [error, setError] = useState('')
  const upload = useCallback(
    async (file: File, parameters: object) => {
      setError('')
      setBusy(`Uploading ${file.name}…`)
      try {
        return await send(path, parameters, file, (part) =>
          setBusy(part < 1 ? `Uploading ${file.name} (${Math.floor(part * 100)}%)…` : `Processing ${file.name}…`),
        )
      } catch (failure) {
        setError((failure as Error).message)
        return undefined
      } finally {
        setBusy('')
      }
    },
    [path],
  )
  return { upload, busy, error }
}

/** datasetName derives a dataset name from a file name: "Clicks 2026.csv.gz" becomes "Clicks-2026". */
export function datasetName(file: string): string {
  const name = file
    .replace(/\..*$/, '')
    .replaceAll(/[^A-Za-z0-9_-]+/g, '-')
    .replaceAll(/^[^A-Za-z0-9]+|-+$/g, '')
  return name || 'data'
}
