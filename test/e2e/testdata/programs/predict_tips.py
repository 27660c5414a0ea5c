import weir

prediction = weir.predict(
    "tips", [{"distance": 3.2, "price": 12.5, "hour": 14, "payment": payment, "borough": "Harbour"} for payment in ("card", "cash")]
)
print(prediction.labels())
