/** wallClock formats an RFC 3339 time as it is written, in the schedule's zone instead of the browser's. */
export const wallClock = (time = '') => time.slice(0, time.slice(17, 19) === '00' ? 16 : 19).replace('T', ' ')
