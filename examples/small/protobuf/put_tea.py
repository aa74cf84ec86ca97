import lockstep
from catalog_pb2 import Item, Put

with lockstep.Client("catalog", ["unix:1.socket", "unix:2.socket"], as_bytes=True) as catalog:
    answer = catalog.apply("Put", Put(item=Item(name="tea", prices={"EUR": 250})).SerializeToString())
    print(Item.FromString(answer))
