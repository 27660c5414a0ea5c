import sys

from tensorboard.backend.event_processing.event_accumulator import EventAccumulator
from tensorboard.plugins.hparams import metadata

events = EventAccumulator(sys.argv[1])
events.Reload()
for tag in events.Tags()["scalars"]:
    print(tag, [(e.step, round(e.value, 3), e.wall_time) for e in events.Scalars(tag)])
start = metadata.parse_session_start_info_plugin_data(events.SummaryMetadata(metadata.SESSION_START_INFO_TAG).plugin_data.content)
print(
    {name: getattr(value, value.WhichOneof("kind")) for name, value in sorted(start.hparams.items())},
    start.group_name,
    start.start_time_secs,
)
end = metadata.parse_session_end_info_plugin_data(events.SummaryMetadata(metadata.SESSION_END_INFO_TAG).plugin_data.content)
print(end.status, end.end_time_secs)
